package link

import "time"

// Silence returns how long nothing has arrived from the peer. See session.End.Silence.
func (l *Link) Silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Silence(l.now())
}

// Unanswered returns the age of the last write, if it is unacknowledged. See session.End.Unanswered.
func (l *Consumer) Unanswered() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Unanswered(l.now())
}
