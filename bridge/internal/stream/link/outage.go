package link

import "time"

// Outage returns how long bytes have been waiting for an unreachable peer. Call it before Connect. See
// session.End.Outage.
func (l *Link) Outage(next uint64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Outage(l.now(), next)
}
