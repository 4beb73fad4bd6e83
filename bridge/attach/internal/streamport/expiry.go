package streamport

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// queuedInOutage returns use.Options.QueuedInOutage for a client whose turn has come. The wait behind a client that is
// using the device does not count.
func (p *Port) queuedInOutage(c *clientConn) time.Duration {
	queued := p.outageSince(c)
	if queued >= session.DefaultHold {
		return queued
	}
	return min(queued, session.DefaultHold-use.MinAttempt)
}

// expiresInQueue waits for a group that is finishing. It reports whether the client has closed, and its bytes have expired
// meanwhile. The next group's Use could not decide that, because other members may be connected.
func (s *sharing) expiresInQueue(c *clientConn) bool {
	s.mu.Lock()
	finished := s.awaitFinishingLocked(c)
	s.mu.Unlock()
	if finished == nil || !c.HasClosed() {
		return false
	}

	waited := time.Since(c.arrived)
	if !finished.use.Exit.Rule().HasQueuedExpired(lifecycle.Queued{AtLeast: waited, AtMost: waited, Outage: s.port.outageSince(c)}) {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.endWaitLocked(c)
	return true
}

// outageSince returns how much of the time since a client's connect was part of an outage.
func (p *Port) outageSince(c *clientConn) time.Duration {
	return p.attachment.Clock.Now().Earlier(time.Since(c.arrived)).Age()
}
