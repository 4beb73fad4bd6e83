// Package usbip emulates a USB serial device that Linux can attach through vhci_hcd: a CDC-ACM modem, a CP2102, a
// CP2102N or an FT232B, with any IDs and serial number. The test acts as the other end of the serial line. It
// reads and writes data, and observes the line settings, DTR, RTS and break.
//
//	test ─ Read, Write, State ─ Device ─ URBs over a stream ─ vhci_hcd ─ cdc_acm, cp210x, ftdi_sio ─ /dev/tty…
//
// The device is plugged in for as long as Device.Serve runs. The stream carries only USB/IP URBs. The
// OP_REQ_IMPORT handshake is omitted, because the tests control both ends. To attach the device, the guest writes
// "port descriptor devid speed" to vhci_hcd's attach file, using Speed.
//
// Unlike QEMU's FT232B, this one implements the chip's latency timer (ftdi.go).
//
// The package starts no goroutines apart from timers. It handles transfers sequentially, so it is not suitable for
// load tests.
//
// References: Documentation/usb/usbip_protocol.rst; USB 2.0, chapter 9; FTDI
// AN232B-04, "Data Throughput, Latency and Handshaking".
package usbip
