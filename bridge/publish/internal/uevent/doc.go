// Package uevent listens to the kernel's messages about devices that come and go.
//
// Events may be lost, so an event is only the signal to read sysfs again (Discover in
// package port). The package needs no privileges.
//
// # Messages
//
// A datagram of NETLINK_KOBJECT_UEVENT, group 1, as the kernel sends it
// (lib/kobject_uevent.c):
//
//	ACTION @ DEVPATH NUL            "add@/devices/.../tty/ttyUSB0"
//	KEY = VALUE NUL ...             ACTION, DEVPATH, SUBSYSTEM, DEVNAME, SEQNUM, ...
//
// Messages of udevd are in group 2 and begin with "libudev"; this package does not listen to
// them. It drops messages from any sender except the kernel.
//
// # Goroutines
//
// Watch blocks on its caller's goroutine and starts none.
//
// References: netlink(7), Documentation/ABI/testing/sysfs-uevent.
package uevent
