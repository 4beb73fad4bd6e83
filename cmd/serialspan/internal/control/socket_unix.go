//go:build unix

package control

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"os/user"
	"path/filepath"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/system"
)

// defaultMode gives access to the agent's user and group.
const defaultMode fs.FileMode = 0o660

// dialTimeout limits the connection attempt that checks whether another agent is listening on the socket.
const dialTimeout = time.Second

// socketListener is a listener that remembers its socket file, so that it can remove the file later.
type socketListener struct {
	*net.UnixListener
	path string
	info fs.FileInfo // identifies the socket that this agent created
}

// listen creates the control socket. It replaces an existing socket at path, unless another agent is
// listening on it. It never replaces any other kind of file.
func listen(path string, mode fs.FileMode, group string) (*socketListener, error) {
	fail := func(err error) (*socketListener, error) {
		return nil, fmt.Errorf("create control socket %q: %w", path, err)
	}

	// Nobody may connect before the mode is set, so create the socket under a temporary name.
	temporary := fmt.Sprintf("%s.%d", path, os.Getpid())
	gid, err := groupID(group)
	if err != nil {
		return fail(err)
	}

	if err := makeSocketDir(filepath.Dir(path), gid); err != nil {
		return fail(err)
	}
	if err := clearStale(path); err != nil {
		return fail(err)
	}
	if err := os.Remove(temporary); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fail(err)
	}

	short, done, err := client.ShortSocketPath(temporary)
	if err != nil {
		return fail(err)
	}
	listener, err := net.ListenUnix("unix", &net.UnixAddr{Name: short, Net: "unix"})
	done()
	if err != nil {
		return fail(err)
	}
	listener.SetUnlinkOnClose(false)

	info, err := os.Lstat(temporary)
	if gid < 0 && runtime.GOOS != "linux" { // on these systems a new file inherits the group of its directory
		gid = os.Getegid()
	}
	if err == nil && gid >= 0 {
		if err = os.Chown(temporary, -1, gid); err != nil {
			err = fmt.Errorf("%w; set control.group to a group that the agent's user belongs to", err)
		}
	}
	if err == nil {
		err = os.Chmod(temporary, cmp.Or(mode, defaultMode))
	}
	if err == nil {
		err = os.Rename(temporary, path)
	}
	if err != nil {
		listener.Close()
		os.Remove(temporary)
		return fail(err)
	}

	return &socketListener{UnixListener: listener, path: path, info: info}, nil
}

// remove removes the socket unless another agent has replaced it.
func (l *socketListener) remove() {
	l.Close()
	if now, err := os.Lstat(l.path); err == nil && os.SameFile(now, l.info) {
		os.Remove(l.path)
	}
}

// callerOn identifies the process at the other end of a connection.
func callerOn(conn net.Conn) Caller {
	who := Caller{User: system.UnknownUser}
	if unixConn, ok := conn.(*net.UnixConn); ok {
		if rawConn, err := unixConn.SyscallConn(); err == nil {
			rawConn.Control(func(fd uintptr) {
				if known, err := callerAt(fd); err == nil {
					who = known
				}
			})
		}
	}
	return who
}

// CheckGroup returns an error if the control socket at path could not be given to the group. It writes nothing to a disk.
func CheckGroup(path, group string) error {
	gid, err := groupID(group)
	if err != nil {
		return err
	}

	var dir syscall.Stat_t
	if syscall.Stat(filepath.Dir(path), &dir) == nil && int(dir.Gid) == gid {
		return nil // the socket may inherit the group, which needs no permission
	}

	// Linux applies the same rules to a pipe as to a file, including capabilities.
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	defer w.Close()
	if errors.Is(r.Chown(-1, gid), syscall.EPERM) {
		return fmt.Errorf("give it to group %q: %w; set control.group to a group that the agent's user belongs to", group, syscall.EPERM)
	}
	return nil
}

// groupID returns the ID of a group that is given by name or number, or -1 if group is empty.
func groupID(group string) (int, error) {
	if group == "" {
		return -1, nil
	}
	if n, err := strconv.Atoi(group); err == nil && n >= 0 {
		return n, nil
	}
	found, err := user.LookupGroup(group)
	if err != nil {
		return 0, fmt.Errorf("group %q does not exist; create it, or set control.group to a different group", group)
	}
	return strconv.Atoi(found.Gid)
}

// makeSocketDir creates the directory of the socket. If the agent runs as root, everyone may enter it.
// Otherwise only the agent's user and the group gid may. makeSocketDir rejects a directory that belongs to
// another user, who could have created it first in /tmp.
func makeSocketDir(dir string, gid int) error {
	mode := fs.FileMode(0o700)
	if os.Geteuid() == 0 {
		mode = 0o755
	}

	_, err := os.Stat(dir)
	made := errors.Is(err, fs.ErrNotExist)
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	if made && mode == 0o700 && gid >= 0 {
		if err := errors.Join(os.Chown(dir, -1, gid), os.Chmod(dir, 0o710)); err != nil {
			return fmt.Errorf("%w; set control.group to a group that the agent's user belongs to", err)
		}
	}

	info, err := os.Stat(dir)
	if err != nil {
		return err
	}
	if owner := ownerOf(info); owner != 0 && owner != os.Geteuid() {
		return fmt.Errorf("directory %s belongs to user %d; set control.socket to a path in a directory you own", dir, owner)
	}
	return nil
}

func clearStale(path string) error {
	info, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	if info.Mode().Type() != fs.ModeSocket {
		return errors.New("the path exists and is not a socket; remove it, or set control.socket to a different path")
	}

	short, done, err := client.ShortSocketPath(path)
	if err != nil {
		return err
	}
	defer done()
	conn, err := net.DialTimeout("unix", short, dialTimeout)
	if err == nil {
		conn.Close()
		return errors.New("another agent is listening on it; stop that agent, or set control.socket to a different path")
	}
	if !errors.Is(err, syscall.ECONNREFUSED) && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil // the socket is stale, and the rename in listen will replace it
}

func ownerOf(info fs.FileInfo) int {
	if stat, ok := info.Sys().(*syscall.Stat_t); ok {
		return int(stat.Uid)
	}
	return -1
}
