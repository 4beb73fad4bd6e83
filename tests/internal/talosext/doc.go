// Package talosext unpacks the Talos system extension, and reads the manual's Talos patches.
package talosext
