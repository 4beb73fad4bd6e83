package streamport

import (
	"context"
	"net"
	"sync"
	"syscall"

	"github.com/serialspan/serialspan/bridge/internal/age"
	"github.com/serialspan/serialspan/bridge/session"
)

// serveRaw serves one client of a TCP port or UNIX socket.
func (p *Port) serveRaw(ctx context.Context, conn *clientConn, workers *sync.WaitGroup) {
	access := p.grantAccess(ctx, conn, newRawSink(conn), workers, func() { _ = conn.Close() })
	buf := make([]byte, session.MaxData)
	var err error
	for err == nil {
		var n int
		var written age.Stamp
		if n, written, err = conn.ReadStamped(buf); n > 0 {
			err = access.inWriteSlot(func() error { return access.send(buf[:n], written) }) // fails if the Use has ended
			access.caughtUp()
		}
	}

	access.leave(err)
	_ = conn.Close()
}

// rawSink delivers a session's bytes to a client. It ignores controls.
type rawSink struct {
	net.Conn
	raw syscall.RawConn // if raw is nil, TryWrite writes nothing, and all bytes go through Write
}

func newRawSink(conn net.Conn) *rawSink {
	s := &rawSink{Conn: conn}
	if c, ok := conn.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil {
			s.raw = raw
		}
	}
	return s
}

func (s *rawSink) Apply(context.Context, session.Control) {}

func (s *rawSink) Purge(uint64) {}
