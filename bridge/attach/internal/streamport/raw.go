package streamport

import (
	"context"
	"net"
	"sync"
	"syscall"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/session"
)

// serveRaw serves one client of a TCP port or UNIX socket.
func (p *Port) serveRaw(ctx context.Context, conn *clientConn, workers *sync.WaitGroup) {
	p.forwardRaw(p.grantAccess(ctx, conn, newRawSink(conn), workers, conn.hangUp))
}

// forwardRaw sends a client's bytes to the device. It then closes the connection, or leaves it to the next process.
func (p *Port) forwardRaw(access clientAccess) {
	conn := access.conn
	defer conn.Close()
	stopGuarding := p.Store.Guard(conn.Conn)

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

	if !conn.IsInterrupted() {
		access.leave(err)
	}
	if !conn.IsInterrupted() { // that may also have happened during leave
		_ = conn.Close()
		stopGuarding()
		return
	}

	conn.EndSending()
	access.use.Wait()
	stopGuarding()
	if access.member == nil || access.member.isUpToDate() {
		p.Store.HandOver(conn.Conn)
	}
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
