package link

import "time"

// Silence is session.End.Silence.
func (l *Link) Silence() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Silence(l.now())
}

// Unanswered is session.End.Unanswered.
func (l *Link) Unanswered() time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.end.Unanswered(l.now())
}
