package sockport

import (
	"errors"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kernel/readable"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
)

// maxPending is above Linux's default limit for the connections that wait to be accepted (somaxconn).
const maxPending = 8192

// stampingListener treats the kernel's queue of connections as an age.Source, because a client can already send
// while it waits there.
type stampingListener struct {
	net.Listener
	source      *age.Source
	isAccepting atomic.Bool
	connected   age.Stamp // the earliest time at which the client from the last Accept can have connected
}

func newStampingListener(from net.Listener, clock *age.Clock) *stampingListener {
	l := &stampingListener{Listener: from}
	l.source = age.NewSource(clock.Now(), maxPending, l.isEmpty)
	return l
}

func (l *stampingListener) Accept() (net.Conn, error) {
	for {
		l.source.BeginRead()
		l.isAccepting.Store(true)
		conn, err := l.Listener.Accept()
		l.connected = l.source.EndRead()
		l.isAccepting.Store(false)

		if !errors.Is(err, os.ErrDeadlineExceeded) {
			l.source.Count(1)
			return conn, err
		}
		l.setDeadline(time.Time{})
	}
}

// isEmpty reports whether no client waits. A running Accept may just have taken one, so isEmpty interrupts it
// instead, and Accept asks again.
func (l *stampingListener) isEmpty() bool {
	if readable.Now(l.Listener) {
		return false
	}

	isInterrupted := l.isAccepting.Load() && l.setDeadline(time.Now())
	return !isInterrupted
}

// setDeadline sets the deadline of Accept, and reports whether that was possible.
func (l *stampingListener) setDeadline(t time.Time) bool {
	timed, ok := l.Listener.(interface{ SetDeadline(time.Time) error })
	return ok && timed.SetDeadline(t) == nil
}
