package handover

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/mesh/rawio"
)

const (
	// receiveTimeout is how long a successor waits for each packet. It is long because the predecessor
	// must stop its attachments before it sends the first one.
	receiveTimeout = 20 * time.Second
	// sendTimeout is the predecessor's timeout for the whole handover. Programs that use the PTYs are
	// stalled during this time.
	sendTimeout = 5 * time.Second
	// retryPause is the pause before retrying a failed handover or accept.
	retryPause = 200 * time.Millisecond
)

// Store keeps open files until a successor takes them over. It is safe for concurrent use.
type Store struct {
	log    *slog.Logger
	socket *net.UnixListener

	mu        sync.Mutex
	files     map[string][]int // file descriptors by name
	available map[string]bool  // names that Take has not returned since the last handover or attempted handover
}

// Open takes over the files of the process that listens at path. It retries until that succeeds or ctx
// is done. If no process is listening, Open creates the socket. The caller must then call Run.
func Open(ctx context.Context, path string, log *slog.Logger) (*Store, error) {
	s := &Store{log: log, files: map[string][]int{}, available: map[string]bool{}}
	for {
		conn, err := (&net.Dialer{}).DialContext(ctx, "unixpacket", path)
		switch {
		case errors.Is(err, syscall.ECONNREFUSED), errors.Is(err, fs.ErrNotExist):
			if err = s.listen(path); err != nil {
				s.close()
				return nil, fmt.Errorf("open terminal store: %w", err)
			}
			return s, nil
		case err != nil:
			s.close()
			return nil, fmt.Errorf("open terminal store: %w", err)
		}

		s.close() // drop any files from a failed attempt, since the predecessor is using them again
		err = s.receive(ctx, conn.(*net.UnixConn))
		if err == nil {
			log.Info("terminals taken over from the previous program", "path", path)
			return s, nil
		}

		log.Warn("the previous program has not handed over its terminals; retrying", "path", path, "err", err)
		chans.Sleep(ctx, retryPause)
	}
}

// listen creates the socket, replacing one that an exited process has left behind.
func (s *Store) listen(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	l, err := net.ListenUnix("unixpacket", &net.UnixAddr{Net: "unixpacket", Name: path})
	if err != nil {
		return err
	}
	l.SetUnlinkOnClose(false) // a successor keeps using the socket after this process closes it
	s.socket = l
	return os.Chmod(path, 0o600)
}

// Run calls run, which must run the attachments that keep their PTYs in the Store. It cancels run's
// context when ctx is done or a successor connects. It then hands the PTYs over to the successor, if
// there is one, and returns. If the handover fails, Run calls run again. When Run returns, the Store's
// files are closed.
func (s *Store) Run(ctx context.Context, run func(context.Context) error) error {
	defer s.close()
	defer func() { _ = s.socket.Close() }()
	for {
		runCtx, end := context.WithCancel(ctx)
		successors := make(chan *net.UnixConn)
		go func() {
			conn := s.awaitSuccessor()
			end()
			successors <- conn
		}()

		err := run(runCtx)
		_ = s.socket.SetDeadline(time.Unix(1, 0)) // a deadline in the past makes awaitSuccessor return
		successor := <-successors
		if successor == nil {
			return err
		}

		if err = s.send(successor); err == nil {
			s.log.Info("terminals handed over to the next program")
			return nil
		}

		s.log.Warn("the next program did not take over the terminals; continuing to serve them", "err", err)
		_ = s.socket.SetDeadline(time.Time{})
	}
}

// awaitSuccessor returns the connection of a successor, or nil once the socket's deadline has passed.
func (s *Store) awaitSuccessor() *net.UnixConn {
	for {
		conn, err := s.socket.AcceptUnix()
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			return nil
		case err != nil: // an error such as EMFILE is not a reason to stop the attachments
			s.log.Warn("no other program can take over the terminals now", "err", err)
			<-time.After(retryPause)
			continue
		}
		if err = checkPeer(conn); err == nil {
			return conn
		}
		s.log.Warn("a program run by a different user requested the terminals; refused", "err", err)
		_ = conn.Close()
	}
}

// checkPeer checks that the other side runs as this user or as root.
func checkPeer(conn *net.UnixConn) error {
	raw, err := conn.SyscallConn()
	if err != nil {
		return err
	}
	var peer *unix.Ucred
	closed := raw.Control(func(fd uintptr) { peer, err = unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED) })
	if err = errors.Join(closed, err); err == nil && peer.Uid != 0 && int(peer.Uid) != os.Geteuid() {
		err = fmt.Errorf("process %d belongs to user %d: %w", peer.Pid, peer.Uid, fs.ErrPermission)
	}
	return err
}

// Names implements attach.FileStore.
func (s *Store) Names() (names []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.available))
}

// Take implements attach.FileStore.
func (s *Store) Take(name string) (files []*os.File) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.available[name] {
		return nil
	}
	delete(s.available, name)
	for _, fd := range s.files[name] {
		// A file that cannot be duplicated is left out. The caller notices that it is missing.
		if taken, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0); err == nil {
			files = append(files, os.NewFile(uintptr(taken), name))
		}
	}
	return files
}

// Keep implements attach.FileStore.
func (s *Store) Keep(name string, files ...syscall.Conn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	isNameValid := name != "" && name != socketName && len(name) <= maxName
	if !isNameValid || len(s.files[name])+len(files) > maxFiles {
		return fmt.Errorf("keep files as %q: want up to %d files and a name of up to %d bytes", name, maxFiles, maxName)
	}
	for _, f := range files {
		fd, err := rawio.Duplicate(f)
		if err != nil {
			return fmt.Errorf("keep files as %q: %w", name, err)
		}
		s.files[name] = append(s.files[name], fd)
	}
	return nil
}

// Drop implements attach.FileStore.
func (s *Store) Drop(name string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	closeAll(s.files[name])
	delete(s.files, name)
	delete(s.available, name)
	return nil
}

// close closes all files.
func (s *Store) close() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, fds := range s.files {
		closeAll(fds)
	}
	clear(s.files)
	clear(s.available)
}

func closeAll(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}
