package link

// GiveUp ends the patience of all bytes that SendWithin has accepted so far: after an outage, they
// are not sent any more.
func (l *Link) GiveUp() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.GiveUp()
}
