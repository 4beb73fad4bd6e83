package metered

import (
	"bytes"
	"context"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// stream is a session stream of Refusals.Dial. Its first Write has the whole OPEN, and comes before
// the first Read. Close and the deadlines may be used at any time.
type stream struct {
	refusals *Refusals
	owner    identity.NodeID
	ctx      context.Context // ends with Close
	cancel   context.CancelFunc

	// The first Write sets these.
	opening       sync.Once
	openErr       error
	cachedRefusal *bytes.Reader // the refusal that answers the OPEN; nil: the owner answers
	request       *session.Open // nil: the answer is not to be noted, or has been
	version       registry.Version
	sentAt        time.Time // when the OPEN left

	response []byte // the start of the owner's first frame

	mu                          sync.Mutex
	conn                        net.Conn // nil: not dialled
	readDeadline, writeDeadline time.Time
	onClose                     func() // of Refusals.accepted; nil: no ACCEPT came
}

func newStream(r *Refusals, owner identity.NodeID) *stream {
	s := &stream{refusals: r, owner: owner}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// dialled returns the stream to the owner, nil if there is none.
func (s *stream) dialled() net.Conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.conn
}

func (s *stream) dial(ctx context.Context) error {
	conn, err := s.refusals.config.Dial(ctx, s.owner)
	if err != nil {
		return err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		conn.Close()
		return net.ErrClosed
	}
	s.conn = conn
	// Read and Write report a broken stream
	_ = conn.SetReadDeadline(s.readDeadline)
	_ = conn.SetWriteDeadline(s.writeDeadline)
	return nil
}

// lateDialTimeout bounds a dial in Write. The caller of Refusals.Dial may have no deadline for that.
const lateDialTimeout = 20 * time.Second

// open decides who answers the OPEN in p.
func (s *stream) open(p []byte) {
	frame, size, _ := session.Decode(p) // the owner refuses a wrong one
	if size > 0 && frame.Type == session.TypeOpen {
		if o, err := session.ParseOpen(frame.Payload); err == nil {
			entry := s.refusals.config.Entry(s.owner, o.Device)
			s.request = &o
			s.version = entry.Version
			if reason, ok := s.refusals.find(requestOf(s.owner, o), entry, o.Replaces); ok && !o.Resume && s.dialled() == nil {
				s.cachedRefusal = bytes.NewReader(session.AppendClose(nil, reason))
				return
			}
		}
	}
	if s.dialled() == nil {
		ctx, cancel := context.WithTimeout(s.ctx, lateDialTimeout)
		defer cancel()
		s.openErr = s.dial(ctx)
	}
	s.sentAt = time.Now()
}

func (s *stream) Write(p []byte) (int, error) {
	s.opening.Do(func() { s.open(p) })
	switch {
	case s.openErr != nil:
		return 0, s.openErr
	case s.cachedRefusal != nil:
		return len(p), nil
	}
	return s.dialled().Write(p)
}

func (s *stream) Read(p []byte) (int, error) {
	s.opening.Do(func() { s.open(nil) })
	switch {
	case s.openErr != nil:
		return 0, s.openErr
	case s.cachedRefusal != nil:
		return s.cachedRefusal.Read(p)
	}
	n, err := s.dialled().Read(p)
	if s.request != nil {
		s.collectResponse(p[:n])
	}
	return n, err
}

// collectResponse collects the owner's first frame. session.Decode bounds its size.
func (s *stream) collectResponse(p []byte) {
	s.response = append(s.response, p...)
	frame, size, err := session.Decode(s.response)
	if size > 0 && !s.request.Resume {
		s.refusals.recordResponse(requestOf(s.owner, *s.request), s.version, frame, time.Since(s.sentAt)-s.RoundTrip())
	}
	if size > 0 && frame.Type == session.TypeAccept {
		s.mu.Lock()
		if s.ctx.Err() == nil {
			s.onClose = s.refusals.accepted(s.owner, *s.request)
		}
		s.mu.Unlock()
	}
	if size > 0 || err != nil {
		s.request = nil
		s.response = nil
	}
}

func (s *stream) Close() error {
	s.cancel()
	s.mu.Lock()
	conn, closed := s.conn, s.onClose
	s.onClose = nil
	s.mu.Unlock()
	if closed != nil {
		closed()
	}
	if conn != nil {
		return conn.Close()
	}
	return nil
}

func (s *stream) SetDeadline(t time.Time) error {
	if err := s.SetReadDeadline(t); err != nil {
		return err
	}
	return s.SetWriteDeadline(t)
}

func (s *stream) SetReadDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.readDeadline = t
	if s.conn == nil {
		return nil
	}
	return s.conn.SetReadDeadline(t)
}

func (s *stream) SetWriteDeadline(t time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.writeDeadline = t
	if s.conn == nil {
		return nil
	}
	return s.conn.SetWriteDeadline(t)
}

// RoundTrip is that of the stream to the owner; 0: not known.
func (s *stream) RoundTrip() time.Duration {
	if conn, ok := s.dialled().(interface{ RoundTrip() time.Duration }); ok {
		return conn.RoundTrip()
	}
	return 0
}

// Gap is that of the stream to the owner; 0: its line is free, or there is none.
func (s *stream) Gap() time.Duration {
	if conn, ok := s.dialled().(interface{ Gap() time.Duration }); ok {
		return conn.Gap()
	}
	return 0
}

// IsCongested is that of the mesh's stream, and false before the dial.
func (s *stream) IsCongested(within time.Duration) bool {
	conn, ok := s.dialled().(interface{ IsCongested(time.Duration) bool })
	return ok && conn.IsCongested(within)
}

// IsMetered is true, as for the stream to the owner.
func (s *stream) IsMetered() bool { return true }

// The addresses are those of the stream to the owner, and empty without one.

func (s *stream) LocalAddr() net.Addr {
	if conn := s.dialled(); conn != nil {
		return conn.LocalAddr()
	}
	return &net.UDPAddr{}
}

func (s *stream) RemoteAddr() net.Addr {
	if conn := s.dialled(); conn != nil {
		return conn.RemoteAddr()
	}
	return &net.UDPAddr{}
}
