package owner

import (
	"io"
	"net"
	"sync"
	"time"
)

// A stopping agent waits lingerTime plus lingerRoundTrips round trips for a consumer to close its stream. That
// allows for a lost packet, which QUIC retransmits within three round trips (RFC 9002 section 6.2).
const (
	lingerTime       = 500 * time.Millisecond
	lingerRoundTrips = 4
)

// remoteStream is a stream from another member. It must list all methods that mesh.Mesh.Dial documents,
// because the publisher looks for them on a lingeringStream.
type remoteStream interface {
	net.Conn
	CloseWrite() error
	IsMetered() bool
	RoundTrip() time.Duration
	Gap() time.Duration
	IsCongested(within time.Duration) bool
}

// lingeringStream delivers its last frames even if the agent is stopping. The mesh stops right after the owner,
// and QUIC then discards all data that the consumer has not read. So during a stop, the stream stays open until
// the consumer closes its end.
type lingeringStream struct {
	remoteStream
	stopping <-chan struct{} // closed when the agent begins to stop

	closing     sync.Once
	isLingering bool // Close has left the stream open for finish
}

// Close closes the stream. While the agent is stopping, it only interrupts reads and writes.
func (s *lingeringStream) Close() (err error) {
	s.closing.Do(func() {
		select {
		case <-s.stopping:
			s.isLingering = true
			err = s.SetDeadline(time.Now())
		default:
			err = s.remoteStream.Close()
		}
	})
	return err
}

// finish closes the stream for good. While the agent is stopping, it first waits for the consumer. All other
// reads must have ended.
func (s *lingeringStream) finish() {
	_ = s.Close()
	if !s.isLingering {
		return
	}

	_ = s.CloseWrite()
	_ = s.SetReadDeadline(time.Now().Add(lingerTime + lingerRoundTrips*s.RoundTrip()))
	_, _ = io.Copy(io.Discard, s.remoteStream) // the consumer counts unacknowledged bytes as lost
	_ = s.remoteStream.Close()
}
