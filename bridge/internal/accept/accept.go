// Package accept has the accept loop of the bridge's listeners. It starts no goroutine.
package accept

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
)

// The first and the longest pause after a failed accept.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
)

// Loop accepts the connections of a listener. The zero value is ready. It is safe for concurrent use.
type Loop struct {
	mu          sync.Mutex
	lastErr     error // of the last attempt; nil: it has worked
	lastAttempt time.Time
}

// Run calls serve with each connection, one after the other, and closes the listener at its end. It
// returns nil when ctx is done, and an error when the listener does not listen any more. After any
// other error, such as a lack of descriptors, it pauses and tries again. The kernel keeps new clients
// meanwhile.
func (l *Loop) Run(ctx context.Context, from net.Listener, serve func(net.Conn)) error {
	defer func() { _ = from.Close() }()
	defer context.AfterFunc(ctx, func() { _ = from.Close() })()
	defer l.note(nil)
	pause := backoff.Backoff{First: firstPause, Most: maxPause}
	for {
		conn, err := from.Accept()
		l.note(err)
		switch {
		case err == nil:
			pause.Reset()
			serve(conn)
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed), errors.Is(err, syscall.EINVAL): // accept(2): it does not listen
			return fmt.Errorf("accept client: %w", err)
		default:
			pause.Wait(ctx, 0, nil)
		}
	}
}

func (l *Loop) note(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.lastErr = err
	l.lastAttempt = time.Now()
}

// Problem returns "cause; what to do" while attempts fail, and otherwise "". An attempt that waits
// for a client has not failed.
func (l *Loop) Problem() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastErr == nil || time.Since(l.lastAttempt) > 2*maxPause {
		return ""
	}
	return fmt.Sprintf("new clients have to wait: %v; check the agent's open file limit and the host's memory", l.lastErr)
}
