package port

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Errors that a caller may test for.
var (
	// ErrGone: the device was unplugged, or the master of a PTY was closed. Close the
	// port, and open it again when the device is back.
	ErrGone = errors.New("the " + session.CodeGone.Error())
	// ErrBusy: another program has the tty open. A *BusyError says which.
	ErrBusy = errors.New("another program is using it")
	// ErrNotTTY: the path is not a terminal device.
	ErrNotTTY = errors.New("not a serial port")
	// ErrClosed: Close was called. It unwraps to net.ErrClosed.
	ErrClosed = fmt.Errorf("port closed: %w", net.ErrClosed)
	// ErrNoModemLines: the tty has no modem lines; a PTY has none.
	ErrNoModemLines = errors.New("it has no modem lines")
)

// BusyError says that another program has the tty at Path open. It unwraps to ErrBusy.
type BusyError struct {
	Path string
	By   string // such as "zigbee2mqtt (pid 812)"; empty if this process cannot see the program
	// MovedLines is true if the conflict was found only by opening the tty, which has changed DTR and RTS.
	MovedLines bool
}

// Error names the port and the program.
func (e *BusyError) Error() string {
	return "port " + e.Path + registry.DetailInUseBy + cmp.Or(e.By, "another program")
}

// Unwrap returns ErrBusy.
func (e *BusyError) Unwrap() error { return ErrBusy }

// ErrNoRS485: the driver can't switch the direction of an RS-485 line. Many adapters switch it
// themselves and need no setting.
var ErrNoRS485 = errors.New("the driver has no RS-485 mode")

// openError adds the path and a remedy to the error of an open. It returns nil and a *BusyError
// unchanged, since a BusyError already names the port.
func openError(path string, err error) error {
	if _, busy := errors.AsType[*BusyError](err); busy || err == nil {
		return err
	}
	if errors.Is(err, fs.ErrPermission) {
		return problem.Advise(fmt.Errorf("open port %q: %w", path, err), permissionHint(path, err))
	}
	return fmt.Errorf("open port %q: %w", path, err)
}

// ignoreClosed returns nil for ErrClosed: after Close the watch ends without an error.
func ignoreClosed(err error) error {
	if errors.Is(err, ErrClosed) {
		return nil
	}
	return err
}
