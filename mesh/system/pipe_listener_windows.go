package system

import (
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/windows"
)

// pipeBuffer is the size of a pipe's buffer in each direction, in bytes.
const pipeBuffer = 64 << 10

// lingerTime is how long ListenPipe waits for a pipe name that is in use. After a restart, the name
// stays in use until all clients of the old agent have closed their ends.
const lingerTime = 3 * time.Second

// pipeListener accepts the clients of a named pipe. It always keeps one instance of the pipe waiting
// for the next client, so that no other program can take the name.
type pipeListener struct {
	path   string
	name   *uint16
	access *windows.SecurityAttributes

	closeOnce sync.Once
	closing   windows.Handle // an event that Close sets, to interrupt Accept

	mu      sync.Mutex     // held during Accept
	next    windows.Handle // the pipe instance that waits for the next client; 0 after Close
	connect windows.Overlapped
}

// ListenPipe creates the pipe for a path. This user, the administrators and the given accounts can
// connect, but only from this host. An account is the name or SID of a user or group. Accept returns
// connections of type PipeConn.
func ListenPipe(path string, accounts ...string) (net.Listener, error) {
	sids := make([]string, len(accounts))
	for i, account := range accounts {
		sid, err := windows.StringToSid(account)
		if err != nil {
			sid, _, _, err = windows.LookupSID("", account)
		}
		if err != nil {
			return nil, fmt.Errorf("user or group %q does not exist; create it, or set control.group to a different group", account)
		}
		sids[i] = sid.String()
	}

	name, nameErr := pipeName(path)
	access, err := attributes(self().Pipe(sids))
	if err = errors.Join(nameErr, err); err != nil {
		return nil, err
	}

	l := &pipeListener{path: path, name: name, access: access}
	l.next, err = l.instance(windows.FILE_FLAG_FIRST_PIPE_INSTANCE)
	for began := time.Now(); isTaken(err) && time.Since(began) < lingerTime; {
		time.Sleep(50 * time.Millisecond)
		l.next, err = l.instance(windows.FILE_FLAG_FIRST_PIPE_INSTANCE)
	}
	if isTaken(err) {
		return nil, errors.New("another agent or program is using that pipe, or only administrators may create it; " +
			"stop that program, or set control.socket to a different path")
	}
	if err != nil {
		return nil, err
	}

	var closingErr error
	l.closing, closingErr = windows.CreateEvent(nil, 1, 0, nil)
	l.connect.HEvent, err = windows.CreateEvent(nil, 1, 0, nil)
	if err = errors.Join(closingErr, err); err != nil {
		_ = l.Close()
		return nil, err
	}
	return l, nil
}

func isTaken(err error) bool {
	return errors.Is(err, windows.ERROR_ACCESS_DENIED) || errors.Is(err, windows.ERROR_PIPE_BUSY)
}

func (l *pipeListener) instance(flags uint32) (windows.Handle, error) {
	return windows.CreateNamedPipe(l.name, flags|windows.PIPE_ACCESS_DUPLEX|windows.FILE_FLAG_OVERLAPPED,
		windows.PIPE_TYPE_BYTE|windows.PIPE_REJECT_REMOTE_CLIENTS, windows.PIPE_UNLIMITED_INSTANCES, pipeBuffer, pipeBuffer, 0, l.access)
}

func (l *pipeListener) Accept() (net.Conn, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.next == 0 {
		return nil, net.ErrClosed
	}
	if err := l.awaitClient(); err != nil {
		return nil, err
	}
	following, err := l.instance(0)
	if err != nil {
		return nil, err
	}
	conn := PipeConn{os.NewFile(uintptr(l.next), l.path)}
	l.next = following
	return conn, nil
}

// awaitClient waits until a client has opened l.next. That client may already have disconnected again.
// The caller holds mu.
func (l *pipeListener) awaitClient() error {
	err := windows.ConnectNamedPipe(l.next, &l.connect)
	if errors.Is(err, windows.ERROR_IO_PENDING) {
		which, _ := windows.WaitForMultipleObjects([]windows.Handle{l.connect.HEvent, l.closing}, false, windows.INFINITE)
		if which != windows.WAIT_OBJECT_0 {
			_ = windows.CancelIoEx(l.next, &l.connect)
		}
		err = windows.GetOverlappedResult(l.next, &l.connect, new(uint32), true)
		if which != windows.WAIT_OBJECT_0 {
			return net.ErrClosed
		}
	}
	if errors.Is(err, windows.ERROR_PIPE_CONNECTED) || errors.Is(err, windows.ERROR_NO_DATA) || errors.Is(err, windows.ERROR_BROKEN_PIPE) {
		return nil
	}
	return err
}

func (l *pipeListener) Addr() net.Addr { return pipeAddress(l.path) }

func (l *pipeListener) Close() error {
	l.closeOnce.Do(func() {
		_ = windows.SetEvent(l.closing)
		l.mu.Lock()
		defer l.mu.Unlock()
		for _, h := range [...]windows.Handle{l.next, l.closing, l.connect.HEvent} {
			_ = windows.CloseHandle(h)
		}
		l.next = 0
	})
	return nil
}
