package system

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/mesh/internal/winrights"
)

// HostPipe is the control pipe of the system-wide agent. Only administrators can create a pipe with
// this prefix.
const HostPipe = `\\.\pipe\ProtectedPrefix\Administrators\serialspan`

// ErrForeignPipe is wrapped by DialPipe's error if another user created the pipe.
var ErrForeignPipe = errors.New("it might not be the agent's")

var (
	impersonateNamedPipeClient = windows.NewLazySystemDLL("advapi32.dll").NewProc("ImpersonateNamedPipeClient")
	waitNamedPipe              = windows.NewLazySystemDLL("kernel32.dll").NewProc("WaitNamedPipeW")
)

// pipeName returns the pipe name for the path of a control socket.
func pipeName(path string) (*uint16, error) {
	if absolute, err := filepath.Abs(path); err == nil {
		path = absolute
	}
	return windows.UTF16PtrFromString(winrights.PipeName(path))
}

// pipeAddress is the path of a pipe.
type pipeAddress string

func (pipeAddress) Network() string  { return "pipe" }
func (a pipeAddress) String() string { return string(a) }

// PipeConn is one end of a named pipe. It supports deadlines, because os.NewFile registers an
// overlapped handle with the runtime's poller.
type PipeConn struct{ *os.File }

// LocalAddr implements net.Conn.
func (c PipeConn) LocalAddr() net.Addr { return pipeAddress(c.Name()) }

// RemoteAddr implements net.Conn.
func (c PipeConn) RemoteAddr() net.Addr { return pipeAddress(c.Name()) }

// Read implements net.Conn.
func (c PipeConn) Read(b []byte) (int, error) {
	n, err := c.File.Read(b)
	return n, netError(err)
}

// Write implements net.Conn.
func (c PipeConn) Write(b []byte) (int, error) {
	n, err := c.File.Write(b)
	return n, netError(err)
}

// netError converts a file error to a network error, because net/http recognises a timeout only in that
// form.
func netError(err error) error {
	failed, ok := errors.AsType[*os.PathError](err)
	if !ok {
		return err
	}
	cause := failed.Err
	if errors.Is(cause, os.ErrClosed) {
		cause = net.ErrClosed
	}
	return &net.OpError{Op: failed.Op, Net: "pipe", Addr: pipeAddress(failed.Path), Err: cause}
}

// Caller returns the number of the user at the client's end (see User), or UnknownUser after an error.
// Windows provides this only after data has been read from the pipe.
func (c PipeConn) Caller() int {
	raw, err := c.SyscallConn()
	if err != nil {
		return UnknownUser
	}
	var caller winrights.Token
	_ = raw.Control(func(h uintptr) { caller = clientToken(h) }) // after an error the caller stays unknown
	return caller.Number(hostSID())
}

// clientToken briefly impersonates the pipe's client on this thread, to read the client's token.
func clientToken(pipe uintptr) winrights.Token {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if ok, _, _ := impersonateNamedPipeClient.Call(pipe); ok == 0 {
		return winrights.Token{}
	}
	var token windows.Token
	err := windows.OpenThreadToken(windows.CurrentThread(), windows.TOKEN_QUERY, true, &token)
	if err := windows.RevertToSelf(); err != nil {
		panic(fmt.Sprintf("a thread is still impersonating a pipe client: %v", err))
	}
	if err != nil {
		return winrights.Token{}
	}
	defer token.Close()
	return readToken(token)
}

// PipeExists reports whether a server is listening on the pipe for a path. It does not connect.
func PipeExists(path string) bool {
	name, err := pipeName(path)
	if err != nil {
		return false
	}
	ok, _, err := waitNamedPipe.Call(uintptr(unsafe.Pointer(name)), 1)
	return ok != 0 || errors.Is(err, windows.ERROR_SEM_TIMEOUT)
}

// DialPipe connects to the pipe for a path. It refuses a pipe that was created by neither this user nor
// an administrator. The server can identify us, but cannot impersonate us.
func DialPipe(ctx context.Context, path string) (net.Conn, error) {
	name, err := pipeName(path)
	if err != nil {
		return nil, err
	}

	const flags = windows.FILE_FLAG_OVERLAPPED | windows.SECURITY_SQOS_PRESENT | windows.SECURITY_IDENTIFICATION
	for {
		h, err := windows.CreateFile(name, winrights.UsePipe, 0, nil, windows.OPEN_EXISTING, flags, 0)
		if err == nil {
			return trustedPipe(h, path)
		}
		if !errors.Is(err, windows.ERROR_PIPE_BUSY) {
			return nil, &os.PathError{Op: "open", Path: path, Err: err}
		}

		select { // the server will create the next pipe instance in a moment
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-time.After(5 * time.Millisecond):
		}
	}
}

func trustedPipe(h windows.Handle, path string) (net.Conn, error) {
	access, err := readAccess(h)
	if err == nil && !self().Trusts(access.Owner) {
		err = fmt.Errorf("it belongs to %s, so %w", accountName(access.Owner), ErrForeignPipe)
	}
	if err != nil {
		_ = windows.CloseHandle(h)
		return nil, err
	}
	return PipeConn{os.NewFile(uintptr(h), path)}, nil
}
