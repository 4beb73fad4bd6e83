// Package recipe runs the commands of a section of the manual, and compares their output with the page. Its hosts
// have their own /dev and /sys, so the commands run unchanged.
package recipe
