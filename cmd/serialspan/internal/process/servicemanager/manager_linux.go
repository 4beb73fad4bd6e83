package servicemanager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
)

const (
	firstFD = 3 // sd_listen_fds(3), SD_LISTEN_FDS_START
	// maxName bounds FDNAME (sd_notify(3)).
	maxName = 255
	// sendTimeout is the time limit for sending one message. The queue of the manager's socket may be full
	// while the manager is busy.
	sendTimeout = 5 * time.Second
	// maxFDs is the largest accepted value of LISTEN_FDS. No real unit has more files.
	maxFDs = 1 << 16
)

// ErrName is wrapped by errors about an invalid name for kept files.
var ErrName = errors.New("expected 1 to 255 printable ASCII characters and no colon")

// Manager is a client for the service manager or the keeper. It is safe for concurrent use.
type Manager struct {
	socket string        // address of the service manager; empty if there is none
	keeper *net.UnixConn // connection to the keeper, used instead of socket; nil if there is none

	mu        sync.Mutex            // serializes messages, and guards inherited
	inherited map[string][]*os.File // files from before the restart, by name
}

// FromEnvironment finds the service manager that started this process, and takes over the files that it
// kept. Call it only once, because it removes the manager's variables from the environment so that no
// child process uses them. If no manager started this process, the returned Manager does nothing. If the
// environment is invalid, FromEnvironment returns an error, but the Manager is still usable.
//
// If the environment names a keeper, FromEnvironment waits up to 10 s for it to start, or until ctx is done.
// If the keeper does not respond, the error is a *KeeperError.
func FromEnvironment(ctx context.Context, log *slog.Logger) (*Manager, error) {
	m := &Manager{socket: os.Getenv("NOTIFY_SOCKET"), inherited: map[string][]*os.File{}}
	pid, count, names := os.Getenv("LISTEN_PID"), os.Getenv("LISTEN_FDS"), os.Getenv("LISTEN_FDNAMES")
	for _, key := range []string{"NOTIFY_SOCKET", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"} {
		_ = os.Unsetenv(key) // fails for malformed names only
	}
	if keeper := os.Getenv(KeeperVariable); keeper != "" {
		if err := m.connectKeeper(ctx, keeper, log); err != nil {
			return m, &KeeperError{Err: err}
		}
		return m, nil
	}
	var err error
	if m.socket != "" && m.socket[0] != '/' && m.socket[0] != '@' {
		err = fmt.Errorf("find service manager: NOTIFY_SOCKET=%q is neither a path nor an abstract socket name", m.socket)
		m.socket = ""
	}
	if pid != strconv.Itoa(os.Getpid()) {
		return m, err // the files are for another process
	}
	n, parseErr := strconv.Atoi(count)
	if parseErr != nil || n < 0 || n > maxFDs {
		return m, errors.Join(err, fmt.Errorf("take over files: LISTEN_FDS=%q is not a valid count", count))
	}
	labels := strings.Split(names, ":")
	for i := range n {
		name := "" // sd_listen_fds_with_names(3) would use "unknown" for a missing name
		if i < len(labels) {
			name = labels[i]
		}
		unix.CloseOnExec(firstFD + i)
		m.inherited[name] = append(m.inherited[name], os.NewFile(uintptr(firstFD+i), name))
	}
	return m, err
}

// Listens reports whether there is a service manager or a keeper.
func (m *Manager) Listens() bool { return m.socket != "" || m.keeper != nil }

// IsSystemd reports whether a service manager started this process. A keeper does not count as a service manager.
func (m *Manager) IsSystemd() bool { return m.socket != "" }

// Ready tells the manager that the agent is ready.
func (m *Manager) Ready() error { return m.send("READY=1\n", nil) }

// Stopping tells the manager that the agent is stopping.
func (m *Manager) Stopping() error { return m.send("STOPPING=1\n", nil) }

// Names returns the sorted names of the inherited files that Take has not returned yet.
func (m *Manager) Names() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return slices.Sorted(maps.Keys(m.inherited))
}

// Take returns the inherited files with a name, in any order. The caller closes them; the manager
// keeps its duplicates. Take returns nil if there are none, or if they were taken before.
func (m *Manager) Take(name string) []*os.File {
	m.mu.Lock()
	defer m.mu.Unlock()
	files := m.inherited[name]
	delete(m.inherited, name)
	return files
}

// Keep hands the manager files to keep under a name, in addition to any that it already has. The error
// wraps ErrName if the name is invalid.
func (m *Manager) Keep(name string, files ...syscall.Conn) error {
	if !validName(name) {
		return fmt.Errorf("keep files as %q: %w", name, ErrName)
	}
	var fds []int // duplicates, which stay open even if the files are closed meanwhile
	for _, f := range files {
		fd, err := rawio.Duplicate(f)
		if err != nil {
			return fmt.Errorf("keep files as %q: %w", name, err)
		}
		defer unix.Close(fd)
		fds = append(fds, fd)
	}
	if err := m.send("FDSTORE=1\nFDNAME="+name+"\nFDPOLL=0\n", unix.UnixRights(fds...)); err != nil {
		return fmt.Errorf("keep files as %q: %w", name, err)
	}
	return nil
}

// Drop makes the manager close all files with the given name. It also closes the inherited files with that
// name that Take has not returned.
func (m *Manager) Drop(name string) error {
	if !validName(name) {
		return fmt.Errorf("drop files kept as %q: %w", name, ErrName)
	}
	for _, f := range m.Take(name) {
		_ = f.Close()
	}
	if err := m.send("FDSTOREREMOVE=1\nFDNAME="+name+"\n", nil); err != nil {
		return fmt.Errorf("drop files kept as %q: %w", name, err)
	}
	return nil
}

func validName(name string) bool {
	if name == "" || len(name) > maxName {
		return false
	}
	return !strings.ContainsFunc(name, func(c rune) bool { return c < ' ' || c >= 0x7f || c == ':' })
}

// send sends one datagram. Without a manager it does nothing.
func (m *Manager) send(text string, rights []byte) error {
	if !m.Listens() {
		return nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.keeper != nil {
		return m.sendToKeeper(text, rights)
	}
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("notify service manager: %w", err)
	}
	defer func() { _ = unix.Close(fd) }()
	timeout := unix.NsecToTimeval(sendTimeout.Nanoseconds())
	if err := unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout); err != nil {
		return fmt.Errorf("notify service manager: %w", err)
	}
	to := &unix.SockaddrUnix{Name: m.socket} // a leading "@" means an abstract socket
	for {
		err := unix.Sendmsg(fd, []byte(text), rights, to, unix.MSG_NOSIGNAL)
		if err == unix.EINTR {
			continue
		}
		if err != nil {
			return fmt.Errorf("notify service manager: send to %q: %w", m.socket, err)
		}
		return nil
	}
}
