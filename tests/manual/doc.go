// Package manual runs the commands that the manual shows, and compares their output with its pages.
package manual
