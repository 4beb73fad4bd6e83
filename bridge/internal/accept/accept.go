// Package accept provides the accept loop for the bridge's listeners, and detects clients whose host has died. It starts
// no goroutines.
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
	"github.com/serialspan/serialspan/mesh/problem"
)

// The first and the longest pause after a failed accept.
const (
	firstPause = 10 * time.Millisecond
	maxPause   = time.Second
)

// Loop accepts the connections of a listener. The zero value is ready. It is safe for concurrent use.
type Loop struct {
	mu          sync.Mutex
	lastErr     error // result of the last call of Accept
	lastAttempt time.Time
}

// Run calls serve for each connection in turn, and closes the listener when it returns. It returns nil
// when ctx is done, and an error if the listener has stopped listening. After any other error, such as
// running out of file descriptors, it pauses and retries. The kernel queues new clients in the meantime.
func (l *Loop) Run(ctx context.Context, from net.Listener, serve func(net.Conn)) error {
	defer func() { _ = from.Close() }()
	defer context.AfterFunc(ctx, func() { _ = from.Close() })()
	defer l.note(nil)

	pause := backoff.Backoff{First: firstPause, Max: maxPause}
	for {
		conn, err := from.Accept()
		l.note(err)
		switch {
		case err == nil:
			pause.Reset()
			serve(conn)
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed), errors.Is(err, syscall.EINVAL): // EINVAL: the socket is not listening; see accept(2)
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

// Problem returns a problem while Accept keeps failing, and the zero value otherwise. An Accept that is blocked
// waiting for a client does not count as failing.
func (l *Loop) Problem() problem.Problem {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.lastErr == nil || time.Since(l.lastAttempt) > 2*maxPause {
		return problem.Problem{}
	}
	return problem.Problem{
		Code:  problem.ClientNotAccepted,
		Cause: fmt.Sprintf("new clients have to wait: %v", l.lastErr),
		Next:  "check the agent's open file limit and the host's memory",
	}
}
