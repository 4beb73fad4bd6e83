package attach

import (
	"context"
	"io"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/vhci"
	"github.com/serialspan/serialspan/bridge/line"
)

// USBSocket is a chip's connection to the kernel.
type USBSocket interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
}

// PlayKernel replaces the kernel's side of virtual sticks. Call it before Run.
func (a *Attacher) PlayKernel(plug func() (USBSocket, error), preset func(line.Settings)) {
	a.usb.plug = func() (usbSocket, int, error) {
		socket, err := plug()
		return socket, 0, err
	}
	a.usb.prepare = func(_ context.Context, _ int, tty vhci.TTY) (path string, err error) {
		if path = "/dev/ttyUSB0"; tty.Found != nil {
			err = tty.Found(path)
		}
		return path, err
	}
	a.usb.preset = func(_ string, s line.Settings) error { preset(s); return nil }
	a.usb.unplug = func(socket usbSocket, _ string) { _ = socket.Close() }
	a.usb.removeStale = func() {}
}
