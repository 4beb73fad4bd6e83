package servicemanager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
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

const readyMessage = "READY=1\n"

func keepMessage(name string) string { return "FDSTORE=1\nFDNAME=" + name + "\nFDPOLL=0\n" }

func dropMessage(name string) string { return "FDSTOREREMOVE=1\nFDNAME=" + name + "\n" }

// ErrName is wrapped by errors about an invalid name for kept files.
var ErrName = errors.New("expected 1 to 255 printable ASCII characters and no colon")

// Manager is a client for the service manager or the keeper. It is safe for concurrent use.
type Manager struct {
	socket         string        // address of the service manager; empty if there is none
	keeper         *keeperClient // used instead of socket; nil if the environment names no keeper
	environmentErr error         // why the service manager's variables are invalid

	mu        sync.Mutex            // serializes messages, and guards inherited
	inherited map[string][]*os.File // files from before the restart, by name
}

// FromEnvironment finds the service manager that started this process, and takes over the files that it
// kept. Call it only once, because it removes the manager's variables from the environment so that no
// child process uses them. If no manager started this process, the returned Manager does nothing. If the
// environment is invalid, FromEnvironment returns an error, but the Manager is still usable.
//
// If the environment names a keeper, FromEnvironment waits up to 10 s for it to start, or until ctx is done.
// If the keeper does not respond, the error is a *KeeperError, and Run keeps trying.
func FromEnvironment(ctx context.Context, log *slog.Logger) (*Manager, error) {
	m := &Manager{socket: os.Getenv("NOTIFY_SOCKET"), inherited: map[string][]*os.File{}}
	pid, count, names := os.Getenv("LISTEN_PID"), os.Getenv("LISTEN_FDS"), os.Getenv("LISTEN_FDNAMES")
	for _, key := range []string{"NOTIFY_SOCKET", "LISTEN_PID", "LISTEN_FDS", "LISTEN_FDNAMES"} {
		_ = os.Unsetenv(key) // fails for malformed names only
	}

	if path := os.Getenv(KeeperVariable); path != "" {
		m.keeper = &keeperClient{path: path, log: log}
		for _, k := range m.keeper.start(ctx) {
			m.inherited[k.name] = append(m.inherited[k.name], k.file)
		}
	} else {
		m.environmentErr = m.inherit(pid, count, names)
	}
	return m, m.Err()
}

// inherit checks the service manager's address, and takes over its files. The arguments are the values of
// LISTEN_PID, LISTEN_FDS and LISTEN_FDNAMES.
func (m *Manager) inherit(pid, count, names string) error {
	var err error
	if m.socket != "" && m.socket[0] != '/' && m.socket[0] != '@' {
		err = fmt.Errorf("find service manager: NOTIFY_SOCKET=%q is neither a path nor an abstract socket name", m.socket)
		m.socket = ""
	}

	if pid != strconv.Itoa(os.Getpid()) {
		return err // the files are for another process
	}
	n, parseErr := strconv.Atoi(count)
	if parseErr != nil || n < 0 || n > maxFDs {
		return errors.Join(err, fmt.Errorf("take over files: LISTEN_FDS=%q is not a valid count", count))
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
	return err
}

// Run watches the keeper until ctx is done. When a keeper starts late or restarts, Run connects to it and
// hands it all files. If the environment names no keeper, Run returns immediately. Call it only once.
func (m *Manager) Run(ctx context.Context) {
	if m.keeper != nil {
		m.keeper.run(ctx)
	}
}

// Err returns why the service manager or keeper that the environment names cannot be used now, or nil. For a
// keeper, the error is a *KeeperError. Err does not block.
func (m *Manager) Err() error {
	if m.keeper == nil {
		return m.environmentErr
	}
	if failure := m.keeper.failure.Load(); failure != nil {
		return failure
	}
	return nil
}

// IsAbsent reports whether the keeper is absent, so that the kept files would close with this process.
func (m *Manager) IsAbsent() bool { return m.keeper != nil && m.Err() != nil }

// HasKeeper reports whether a keeper holds the kept files at this moment. Unlike IsAbsent, it also notices a keeper that
// has stopped after Run has returned.
func (m *Manager) HasKeeper() bool { return m.keeper != nil && m.keeper.isConnected() }

// HasMissedFiles reports whether the keeper was running at the start, but did not hand over the previous agent's files.
func (m *Manager) HasMissedFiles() bool { return m.keeper != nil && m.keeper.hasMissedFiles }

// Listens reports whether the environment names a service manager or a keeper. The keeper may be absent.
func (m *Manager) Listens() bool { return m.socket != "" || m.keeper != nil }

// IsSystemd reports whether a service manager started this process. A keeper does not count as a service manager.
func (m *Manager) IsSystemd() bool { return m.socket != "" }

// Ready tells the manager that the agent is ready.
func (m *Manager) Ready() error {
	if m.keeper != nil {
		m.keeper.ready()
		return nil
	}
	return m.send(readyMessage, nil)
}

// Stopping tells the manager that the agent is stopping. A keeper has no use for that message.
func (m *Manager) Stopping() error {
	if m.keeper != nil {
		return nil
	}
	return m.send("STOPPING=1\n", nil)
}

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
// wraps ErrName if the name is invalid. An absent keeper is not an error: it gets the files when it returns.
func (m *Manager) Keep(name string, files ...syscall.Conn) error {
	if !validName(name) {
		return fmt.Errorf("keep files as %q: %w", name, ErrName)
	}

	d, err := duplicate(name, files...)
	if err != nil {
		return err
	}
	if m.keeper != nil {
		m.keeper.keep(d)
		return nil
	}

	defer d.close()
	if err := m.send(keepMessage(name), unix.UnixRights(d.fds...)); err != nil {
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

	if m.keeper != nil {
		m.keeper.drop(name)
		return nil
	}
	if err := m.send(dropMessage(name), nil); err != nil {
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

// send sends one datagram to the service manager. Without one, it does nothing.
func (m *Manager) send(text string, rights []byte) error {
	if m.socket == "" {
		return nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()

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
