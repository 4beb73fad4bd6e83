//go:build portable

package attach

import (
	"github.com/serialspan/serialspan/bridge/attach/internal/usbport"
	"github.com/serialspan/serialspan/bridge/line"
)

// USBSocket is the emulated USB chip's connection to the kernel.
type USBSocket = usbport.Socket

// PlayKernel is a stub that lets the USB tests compile. The portable build has no virtual USB sticks.
func (a *Attacher) PlayKernel(func() (USBSocket, error), func(line.Settings)) {
	panic("no virtual sticks")
}
