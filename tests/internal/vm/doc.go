// Package vm runs QEMU virtual machines with a Debian kernel and a custom init (package guest). They cover what
// namespaces cannot: real USB serial drivers with hot-plug, a wrong clock, power failures and kernel modules.
//
//	test ─┬─ QMP ────────────────── QEMU: plug, unplug, cut the network, stop
//	      ├─ virtio-serial ──────── guest (init): programs, files, sockets, USB/IP
//	      ├─ Stick ──────────────── QEMU usb-serial ─ ftdi_sio ─ /dev/ttyUSB0
//	      └─ usbip.Device ── init ─ vhci_hcd ─ cdc_acm, cp210x ─ /dev/ttyACM0
//
// A machine boots in two to ten seconds. It has no distribution, only an in-memory file system with the files,
// programs and modules listed in Config. Use Config.Disk for data that must survive a reboot. QEMU always uses
// emulation (-accel tcg), because KVM is unavailable in CI and behaves differently. Only InPlaceOf requires root.
//
// The kernel and modules come from Debian's linux-image-amd64 package. That package and udev are downloaded once
// with apt-get to the user's cache.
//
// Every resource is cleaned up when the testing.TB that created it ends. If the test failed, the console output is
// printed. If the test is killed, the machine powers itself off. Each VM has one goroutine for its control port
// and one per forwarded connection. Kill and the test's cleanup wait for them.
//
// Functions that report failures through the testing.TB must be called from the test's goroutine.
package vm
