package link

// Ping is like Verify, and returns a channel that is closed when the next PONG arrives. That may never happen.
func (l *Owner) Ping() <-chan struct{} {
	l.mu.Lock()
	if l.nextPong == nil {
		l.nextPong = make(chan struct{})
	}
	responded := l.nextPong
	l.mu.Unlock()

	l.Verify()
	return responded
}

// notePongLocked wakes the callers of Ping.
func (l *Link) notePongLocked() {
	if l.nextPong != nil {
		close(l.nextPong)
		l.nextPong = nil
	}
}
