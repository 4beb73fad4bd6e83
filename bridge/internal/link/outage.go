package link

import "time"

// Outage is session.End.Outage. Call it before Connect.
func (l *Link) Outage(next uint64) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Outage(l.now(), next)
}
