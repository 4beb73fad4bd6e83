// Package vhci plugs a virtual USB stick into this host. The kernel's USB/IP controller, vhci-hcd, gets
// one end of a socket pair. The caller responds on the other end, using a chip from package ftdi.
//
//	program ── /dev/ttyUSBn ── ftdi_sio ── vhci-hcd ══ socket pair ══ caller
//
// The stick stays plugged in while any process has the caller's end open, or until Unplug.
//
// The package starts no goroutine. Reference: Documentation/ABI/testing/sysfs-platform-usbip-vhci-hcd
// of Linux.
package vhci
