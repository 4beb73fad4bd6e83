package usbport

import (
	"context"
	"io"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/attach/internal/vhci"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/bridge/line"
)

// Socket is an emulated chip's connection to the kernel. vhci.Socket implements it.
type Socket interface {
	io.ReadWriteCloser
	syscall.Conn
	SetReadDeadline(time.Time) error
}

// Kernel holds the kernel operations that a virtual stick needs, so that tests can replace them. Preset
// is documented at pty.Preset, and the others at the methods of vhci.Controller.
type Kernel struct {
	Plug        func() (socket Socket, port int, err error)
	Prepare     func(ctx context.Context, port int, node vhci.TTY) (path string, err error)
	Preset      func(path string, s line.Settings) error
	Unplug      func(socket Socket, entry string)
	RemoveStale func()
}

// RealKernel returns the Kernel of this host. All sticks of a process share one.
func RealKernel() *Kernel {
	c := &vhci.Controller{}
	return &Kernel{
		Plug:    func() (Socket, int, error) { return c.Plug() },
		Prepare: c.Prepare, Preset: pty.Preset, RemoveStale: c.RemoveStale,
		Unplug: func(socket Socket, entry string) { c.Unplug(socket.(*vhci.Socket), entry) },
	}
}
