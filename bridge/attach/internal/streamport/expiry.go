package streamport

import (
	"time"

	"github.com/serialspan/serialspan/bridge/use"
)

// expiresInQueue waits for a group that is finishing. It reports whether the client has closed, and its bytes have expired
// meanwhile. The next group's Use could not decide that, because other members may be connected.
func (s *sharing) expiresInQueue(c *clientConn) bool {
	s.mu.Lock()
	finished := s.awaitFinishingLocked(c)
	s.mu.Unlock()
	if finished == nil || !c.HasClosed() {
		return false
	}

	rule, waited := finished.use.Exit.Rule(), time.Since(c.arrived)
	outage, allOutages := s.port.outagesSince(c)
	if rule.IsPrinter {
		outage = allOutages
	}
	if !rule.HasQueuedExpired(use.Queued{AtLeast: waited, AtMost: waited, Outage: outage, Reachable: waited - allOutages}) {
		return false
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.endWaitLocked(c)
	return true
}

// outagesSince returns as all how much of the time since a client's connect was part of an outage. own leaves out the
// later outages that an earlier client's session has covered, because this client was then only waiting for its turn.
func (p *Port) outagesSince(c *clientConn) (own, all time.Duration) {
	connected := p.attachment.Clock.Now().Earlier(time.Since(c.arrived))
	all = connected.OutageAge()
	return min(all, max(connected.FirstOutage(), p.attachment.TimeAlreadyWaited(all))), all
}
