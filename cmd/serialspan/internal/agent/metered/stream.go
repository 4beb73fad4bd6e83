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

// stream is the session stream that Refusals.Dial returns. The first Write must contain the complete OPEN,
// and must precede the first Read. Close and the deadline methods may be called at any time.
type stream struct {
	refusals *Refusals
	owner    identity.NodeID
	ctx      context.Context // cancelled by Close
	cancel   context.CancelFunc

	// The first Write sets these fields.
	opening       sync.Once
	openErr       error
	cachedRefusal *bytes.Reader // cached CLOSE frame that Read returns; nil if the OPEN goes to the owner
	request       *session.Open // the OPEN whose response must still be recorded, or nil
	version       registry.Version
	sentAt        time.Time // when the OPEN was sent

	response []byte // the part of the owner's first frame that has arrived so far

	mu                          sync.Mutex
	conn                        net.Conn // connection to the owner; nil until it is dialled
	readDeadline, writeDeadline time.Time
	onClose                     func() // result of Refusals.accepted; nil if no ACCEPT has arrived
}

func newStream(r *Refusals, owner identity.NodeID) *stream {
	s := &stream{refusals: r, owner: owner}
	s.ctx, s.cancel = context.WithCancel(context.Background())
	return s
}

// dialled returns the connection to the owner, or nil if there is none.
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
	// Errors can be ignored here, because Read and Write report a broken stream.
	_ = conn.SetReadDeadline(s.readDeadline)
	_ = conn.SetWriteDeadline(s.writeDeadline)
	return nil
}

// lateDialTimeout limits a dial that was delayed until Write. The caller of Refusals.Dial may not have set
// a deadline for it.
const lateDialTimeout = 20 * time.Second

// open handles the OPEN in p. It either selects a cached refusal or connects to the owner.
func (s *stream) open(p []byte) {
	frame, size, _ := session.Decode(p) // the owner will reject a malformed frame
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

// collectResponse buffers the owner's first frame, and records it once it is complete. session.Decode
// limits the frame's size.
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

// RoundTrip returns the round-trip time of the connection to the owner, or 0 if it is unknown.
func (s *stream) RoundTrip() time.Duration {
	if conn, ok := s.dialled().(interface{ RoundTrip() time.Duration }); ok {
		return conn.RoundTrip()
	}
	return 0
}

// Gap returns how far apart small writes to the owner should be. It returns 0 if the link is not
// congested, or if there is no connection.
func (s *stream) Gap() time.Duration {
	if conn, ok := s.dialled().(interface{ Gap() time.Duration }); ok {
		return conn.Gap()
	}
	return 0
}

// IsCongested reports whether the link to the owner is congested. It returns false before the dial.
func (s *stream) IsCongested(within time.Duration) bool {
	conn, ok := s.dialled().(interface{ IsCongested(time.Duration) bool })
	return ok && conn.IsCongested(within)
}

// IsMetered returns true, because this type is only used for metered owners.
func (s *stream) IsMetered() bool { return true }

// LocalAddr and RemoteAddr return the addresses of the connection to the owner, or empty addresses if
// there is no connection.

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
