package servicemanager

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
)

const (
	// keeperStartTime is how long an agent waits for the keeper to listen. The two may start in any order:
	// after a reboot, for example, Docker ignores depends_on.
	keeperStartTime = 10 * time.Second
	// redialInterval is the pause between two attempts to connect to a keeper that does not listen yet.
	redialInterval = 100 * time.Millisecond
	// reconnectInterval replaces redialInterval once the agent is running.
	reconnectInterval = 250 * time.Millisecond
)

var errKeeperClosed = errors.New("the keeper closed the connection")

// keeperClient is the agent's end of the connection to the keeper. It holds a duplicate of each file that the
// keeper should have, so that it can hand them all to a keeper that has restarted. It is safe for concurrent use.
type keeperClient struct {
	path string
	log  *slog.Logger
	// failure says why no keeper has the files, and is nil while one does. It is written under mu, and read
	// without, so that the status never waits for a stalled keeper.
	failure atomic.Pointer[KeeperError]
	// hasMissedFiles means that start reached a keeper, but did not get its files. It does not change afterwards.
	hasMissedFiles bool

	mu      sync.Mutex    // serializes messages, and guards the following fields
	conn    *net.UnixConn // nil while there is no keeper
	files   []duplicates
	isReady bool // the agent has reported that it is ready
}

// start makes the first connection, and returns the files of the previous agent. The caller closes them.
// If start fails, it sets failure and returns no files.
func (c *keeperClient) start(ctx context.Context) []keptFile {
	c.mu.Lock()
	defer c.mu.Unlock()

	conn, err := dialKeeper(ctx, c.path, c.log)
	if err != nil {
		c.failLocked(fmt.Errorf("find keeper: %w", err))
		return nil
	}

	_ = conn.SetReadDeadline(time.Now().Add(sendTimeout)) // the keeper may still be serving the previous agent
	inherited, err := receiveKeptFiles(conn)
	if err == nil {
		c.files, err = duplicateAll(inherited)
	}
	if err != nil {
		c.hasMissedFiles = true
		closeAll(inherited)
		_ = conn.Close()
		c.failLocked(err)
		return nil
	}

	_ = conn.SetReadDeadline(time.Time{})
	c.conn = conn
	return inherited
}

// run reconnects whenever there is no keeper, until ctx is done. It leaves the connection open, because the
// agent still sends messages while it stops.
func (c *keeperClient) run(ctx context.Context) {
	for {
		c.awaitDisconnect(ctx)
		if !chans.Sleep(ctx, reconnectInterval) {
			return
		}

		if err := c.reconnect(ctx); err != nil {
			c.fail(err)
		}
	}
}

// awaitDisconnect blocks while the keeper is connected and ctx is not done.
func (c *keeperClient) awaitDisconnect(ctx context.Context) {
	c.mu.Lock()
	conn := c.conn
	c.mu.Unlock()
	if conn == nil {
		return
	}

	defer interruptReads(ctx, conn)()
	_, err := io.Copy(io.Discard, conn) // the keeper sends nothing after its files
	hasSendFailed := errors.Is(err, net.ErrClosed)
	if ctx.Err() == nil && !hasSendFailed {
		c.fail(errKeeperClosed)
	}
}

// reconnect makes one attempt to connect and to hand over all files. It waits for a stalled keeper until ctx
// is done, because further attempts would only fill that keeper's backlog.
func (c *keeperClient) reconnect(ctx context.Context) error {
	conn, err := dialOnce(c.path)
	if err != nil {
		return fmt.Errorf("find keeper: %w", err)
	}

	defer interruptReads(ctx, conn)()
	outdated, err := receiveKeptFiles(conn)
	if err != nil {
		_ = conn.Close()
		return err
	}
	closeAll(outdated)

	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.handOverLocked(conn, outdated); err != nil {
		_ = conn.Close()
		return err
	}

	c.conn = conn
	c.failure.Store(nil)
	c.log.Info("connected to the keeper", "path", c.path)
	return nil
}

// handOverLocked replaces a keeper's files with the current ones. A keeper has outdated files if it was only
// stalled, and has missed messages. The caller holds mu.
func (c *keeperClient) handOverLocked(conn *net.UnixConn, outdated []keptFile) error {
	for _, k := range outdated {
		if err := sendToKeeper(conn, dropMessage(k.name)); err != nil {
			return err
		}
	}

	for _, d := range c.files {
		if err := sendToKeeper(conn, keepMessage(d.name), d.fds...); err != nil {
			return err
		}
	}

	if c.isReady {
		return sendToKeeper(conn, readyMessage)
	}
	return nil
}

// keep takes ownership of d. It hands d to the current keeper, if there is one, and to each later one.
func (c *keeperClient) keep(d duplicates) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.files = append(c.files, d)
	c.sendLocked(keepMessage(d.name), d.fds...)
}

// drop closes the files with a name, here and in the keeper.
func (c *keeperClient) drop(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()

	var remaining []duplicates
	for _, d := range c.files {
		if d.name == name {
			d.close()
		} else {
			remaining = append(remaining, d)
		}
	}
	c.files = remaining

	c.sendLocked(dropMessage(name))
}

// ready tells the current keeper and each later one that the agent is ready.
func (c *keeperClient) ready() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isReady = true
	c.sendLocked(readyMessage)
}

// sendLocked sends a message if there is a keeper. After an error it disconnects, so that run hands over
// everything again. The caller holds mu.
func (c *keeperClient) sendLocked(text string, fds ...int) {
	if c.conn == nil {
		return
	}
	if err := sendToKeeper(c.conn, text, fds...); err != nil {
		c.failLocked(err)
	}
}

// isConnected returns false if there is no connection, or the keeper has closed it.
func (c *keeperClient) isConnected() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.conn == nil {
		return false
	}

	hasHungUp := false
	if raw, err := c.conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			fds := []unix.PollFd{{Fd: int32(fd)}}
			_, _ = unix.Poll(fds, 0) // on failure, assume that the keeper is still there
			hasHungUp = fds[0].Revents&unix.POLLHUP != 0
		})
	}
	return !hasHungUp
}

// fail records why there is no keeper, and closes the connection if there is one.
func (c *keeperClient) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.failLocked(err)
}

func (c *keeperClient) failLocked(err error) {
	c.failure.Store(&KeeperError{Err: err})
	if c.conn == nil {
		return
	}

	_ = c.conn.Close()
	c.conn = nil
	c.log.Warn("lost the connection to the keeper, reconnecting", "path", c.path, "err", err)
}

// interruptReads makes reads from conn fail when ctx is done, unless stop was called before.
func interruptReads(ctx context.Context, conn *net.UnixConn) (stop func() bool) {
	return context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(time.Now()) })
}

// receiveKeptFiles reads the files that a keeper sends on a new connection. The caller closes them.
func receiveKeptFiles(conn *net.UnixConn) ([]keptFile, error) {
	var kept []keptFile
	for {
		name, files, err := receive(conn)
		if err != nil {
			closeAll(kept)
			return nil, fmt.Errorf("receive files from keeper: %w", err)
		}
		if name == endOfFiles {
			return kept, nil
		}

		for _, f := range files {
			kept = append(kept, keptFile{name, f})
		}
	}
}

// dialKeeper connects to the socket at path. If no keeper listens there, it tries again until keeperStartTime
// has passed or ctx is done, and then returns the error of the last attempt.
func dialKeeper(ctx context.Context, path string, log *slog.Logger) (*net.UnixConn, error) {
	ctx, cancel := context.WithTimeout(ctx, keeperStartTime)
	defer cancel()
	for attempt := 1; ; attempt++ {
		conn, err := dialOnce(path)
		// A socket refuses connections if its keeper was killed, or has created it but does not listen yet.
		keeperMayBeStarting := errors.Is(err, fs.ErrNotExist) || errors.Is(err, unix.ECONNREFUSED)
		if !keeperMayBeStarting {
			return conn, err
		}
		if attempt == 1 {
			log.Info("waiting for the keeper to start", "path", path)
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(redialInterval):
		}
	}
}

func dialOnce(path string) (*net.UnixConn, error) {
	return net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: path, Net: "unixpacket"})
}

// sendToKeeper sends a message with descriptors.
func sendToKeeper(conn *net.UnixConn, text string, fds ...int) error {
	var rights []byte
	if len(fds) > 0 {
		rights = unix.UnixRights(fds...)
	}

	_ = conn.SetWriteDeadline(time.Now().Add(sendTimeout))
	if _, _, err := conn.WriteMsgUnix([]byte(text), rights, nil); err != nil {
		return fmt.Errorf("notify keeper: %w", err)
	}
	return nil
}
