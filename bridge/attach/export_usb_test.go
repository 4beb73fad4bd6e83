//go:build !portable

package attach

import (
	"context"

	"github.com/serialspan/serialspan/bridge/attach/internal/usbport"
	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/bridge/line"
)

// USBSocket is the emulated USB chip's connection to the kernel.
type USBSocket = usbport.Socket

// PlayKernel replaces the kernel's side of virtual USB sticks with the given fakes. Call it before Run.
func (a *Attacher) PlayKernel(plug func() (USBSocket, error), preset func(line.Settings)) {
	a.system.usb.Plug = func() (USBSocket, int, error) {
		socket, err := plug()
		return socket, 0, err
	}
	a.system.usb.Prepare = func(_ context.Context, _ int, tty vhci.TTY) (path string, err error) {
		if path = "/dev/ttyUSB0"; tty.Found != nil {
			err = tty.Found(path)
		}
		return path, err
	}
	a.system.usb.Preset = func(_ string, s line.Settings) error { preset(s); return nil }
	a.system.usb.Unplug = func(socket USBSocket, _ string) { _ = socket.Close() }
	a.system.usb.RemoveStale = func() {}
}
