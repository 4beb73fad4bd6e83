// Package unixsocket creates the listening UNIX socket of an attachment. It is safe to use in a
// directory that other users can modify.
package unixsocket

import (
	"cmp"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach/internal/local"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/kernel/pty"
	"github.com/serialspan/serialspan/mesh/problem"
)

// backlog is how many connections the kernel keeps until they are accepted.
const backlog = 32

// socket is a UNIX socket at a path.
type socket struct {
	*net.UnixListener // package sockport also needs its descriptor and its deadline

	link    pty.Link
	file    unix.Stat_t // identifies the socket file, so that Close removes no other file
	removal sync.Once
}

// Listen creates a socket at the link's path, using the permissions of the link's user. f specifies the
// socket's mode, owner and group.
func Listen(at pty.Link, f *client.File) (net.Listener, error) {
	uid, gid, err := local.Owners(f)
	if err != nil {
		return nil, err
	}
	s := &socket{link: at}
	err = s.link.In(func(dir int, name string) error {
		renameFlags := uint(unix.RENAME_NOREPLACE)
		if err := probe(dir, name); err == unix.ECONNREFUSED {
			renameFlags = 0 // no process is listening on the existing socket, so replace it
		} else if err != unix.ENOENT {
			return err
		}
		return s.make(dir, name, uid, gid, f.Mode, renameFlags)
	})
	if err != nil {
		return nil, fmt.Errorf("create socket %q: %w", s.link.Path, err)
	}
	return s, nil
}

// make first creates the socket in a private directory, where no other user can replace it before its
// owner and mode are set. It then moves the socket to dir atomically.
func (s *socket) make(dir int, name string, uid, gid int, mode client.FileMode, renameFlags uint) error {
	own := "." + name + "." + rand.Text()
	if err := unix.Mkdirat(dir, own, 0o700); err != nil {
		return err
	}
	defer func() { _ = unix.Unlinkat(dir, own, unix.AT_REMOVEDIR) }()

	at, err := unix.Openat(dir, own, unix.O_PATH|unix.O_DIRECTORY|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(at) }()

	var info unix.Stat_t
	if err := unix.Fstat(at, &info); err != nil {
		return err
	}
	if me, _ := unix.SetfsuidRetUid(-1); int(info.Uid) != me { // with -1, setfsuid only returns the current ID
		return problem.Advise(fmt.Errorf("another user can replace files in that directory: %w", fs.ErrPermission), "choose a different directory")
	}

	if s.UnixListener, err = listenIn(at); err != nil {
		return err
	}

	if mode == 0 {
		mode = 0o600
		if gid != 0 {
			mode = 0o660
		}
	}
	const same = -1
	uid = cmp.Or(uid, same)
	gid = cmp.Or(gid, same)

	err = unix.Fchownat(at, socketName, uid, gid, unix.AT_SYMLINK_NOFOLLOW)
	if err == nil {
		err = unix.Fchmodat(at, socketName, uint32(mode), 0)
	}
	if err == nil {
		err = unix.Fstatat(at, socketName, &s.file, unix.AT_SYMLINK_NOFOLLOW)
	}
	if err == nil {
		err = unix.Renameat2(at, socketName, dir, name, renameFlags)
	}

	if err != nil {
		_ = s.UnixListener.Close()
		_ = unix.Unlinkat(at, socketName, 0)
	}
	return err
}

// socketName is the socket's name in its private directory.
const socketName = "s"

// listenIn creates a listening socket named socketName in the directory dir.
func listenIn(dir int) (*net.UnixListener, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), socketName)
	defer func() { _ = file.Close() }() // the listener has its own descriptor
	if err := unix.Bind(fd, socketIn(dir, socketName)); err != nil {
		return nil, fmt.Errorf("bind: %w", err)
	}
	if err := unix.Listen(fd, backlog); err != nil {
		return nil, fmt.Errorf("listen: %w", err)
	}

	listener, err := net.FileListener(file)
	if err != nil {
		return nil, err
	}
	return listener.(*net.UnixListener), nil
}

// socketIn returns the address of a socket in the directory dir. The address is a path through /proc,
// because bind(2) and connect(2) do not accept a directory descriptor.
func socketIn(dir int, name string) unix.Sockaddr {
	return &unix.SockaddrUnix{Name: fmt.Sprintf("/proc/self/fd/%d/%s", dir, name)}
}

// probe checks what exists at name. It returns ENOENT if the name is free, and ECONNREFUSED for a socket
// on which no program is listening. Any other error is meant to be shown to the user.
func probe(dir int, name string) error {
	var existing unix.Stat_t
	if err := unix.Fstatat(dir, name, &existing, unix.AT_SYMLINK_NOFOLLOW); err != nil {
		return err
	}
	if existing.Mode&unix.S_IFMT != unix.S_IFSOCK {
		return problem.Advise(fmt.Errorf("%w: it is not a socket", pty.ErrLinkTaken), "move it or choose a different path")
	}

	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, 0)
	if err != nil {
		return err
	}
	defer func() { _ = unix.Close(fd) }()

	err = unix.Connect(fd, socketIn(dir, name))
	// EAGAIN means that the listening socket's queue is full, and EPROTOTYPE that the socket is of another type,
	// such as a datagram socket.
	if err == nil || err == unix.EAGAIN || err == unix.EPROTOTYPE {
		return problem.Advise(fmt.Errorf("%w: a program is listening on it", pty.ErrLinkTaken), "stop that program or choose a different path")
	}
	return err
}

// Addr returns the path.
func (s *socket) Addr() net.Addr { return &net.UnixAddr{Name: s.link.Path, Net: "unix"} }

// Close closes the listening socket and removes the socket, unless another file has replaced it.
func (s *socket) Close() (err error) {
	s.removal.Do(func() {
		err = errors.Join(s.UnixListener.Close(), s.link.In(func(dir int, name string) error {
			var existing unix.Stat_t
			if unix.Fstatat(dir, name, &existing, unix.AT_SYMLINK_NOFOLLOW) != nil || existing.Ino != s.file.Ino || existing.Dev != s.file.Dev {
				return nil
			}
			return unix.Unlinkat(dir, name, 0)
		}))
	})
	return err
}
