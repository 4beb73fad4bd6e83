// Package cable compares each way of accessing a device with a serial cable. See docs/reference/cable.md.
package cable
