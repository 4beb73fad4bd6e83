package client

import "github.com/serialspan/serialspan/bridge/line"

// UsualLink as the Link of AttachmentSpec.USB lets the agent choose the path: the device's name in
// the first folder of control.link_dirs.
const UsualLink = "auto"

const usbUsage = "make a real tty, with parity, modem lines and break, and a link to it at `PATH`; needs root and the kernel module vhci-hcd"

// The baud rates that the chip of a virtual USB stick has.
const (
	minUSBBaud = 300
	maxUSBBaud = 3_000_000
)

// isUSBLine reports whether the tty of a virtual USB stick can have these settings.
func isUSBLine(s line.Settings) bool {
	return s.Baud >= minUSBBaud && s.Baud <= maxUSBBaud && s.DataBits >= 7 && s.StopBits != line.StopOneAndHalf
}
