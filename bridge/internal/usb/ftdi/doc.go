// Package ftdi plays an FT232B, a USB serial chip, for Linux's driver ftdi_sio. A Chip takes the
// USB/IP commands of the kernel's vhci-hcd, and returns the replies and the events of its UART. It
// does no I/O and starts no goroutine. Package vhci plugs it in.
//
// # What the driver sends
//
//	open        RESET, DATA, BAUD, FLOW, two bulk-IN URBs, MODEM (both on)
//	tcsetattr   DATA and BAUD if they have changed, and always FLOW
//	last close  with HUPCL: FLOW (none), MODEM (both off); then it unlinks its bulk-IN URBs
//
// A program can cause the same FLOW and MODEM as a close. So the chip reports them as Dropped at
// once, and as the program's own only if no unlink follows.
//
// The chip never completes its last bulk-IN URB. The driver does not submit one again while the
// program reads too slowly, and a close without an unlink could not be seen.
//
// References: Documentation/usb/usbip_protocol.rst and drivers/usb/serial/ftdi_sio.h of Linux;
// USB 2.0, chapter 9.
package ftdi
