// Package ftdi emulates an FT232B, a USB serial chip, for the Linux driver ftdi_sio. A Chip consumes the
// USB/IP commands of the kernel's vhci-hcd, and produces replies and UART events. It does no I/O and
// starts no goroutine. Package vhci plugs it in.
//
// # What the driver sends
//
//	open        RESET, DATA, BAUD, FLOW, two bulk-IN URBs, MODEM (both on)
//	tcsetattr   DATA and BAUD if they have changed, and always FLOW
//	last close  with HUPCL: FLOW (none), MODEM (both off); then it unlinks its bulk-IN URBs
//
// A program can cause the same FLOW and MODEM requests as a close does. So the chip immediately reports
// them as Dropped. It reports them as the program's own requests only if no unlink follows.
//
// The chip always keeps one bulk-IN URB (USB request block) pending, because it detects a close by the
// unlink of that URB. While the program reads too slowly, the driver does not resubmit completed URBs,
// so there might otherwise be none to unlink.
//
// References: Documentation/usb/usbip_protocol.rst and drivers/usb/serial/ftdi_sio.h of Linux;
// USB 2.0, chapter 9.
package ftdi
