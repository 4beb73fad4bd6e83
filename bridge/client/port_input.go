package client

// Unread returns the number of bytes that the program has not read yet. The use sees each write and flush at once, so
// isBusy is false.
func (s portSink) Unread() (n int, isBusy, isVisible bool) {
	s.stream.mu.Lock()
	defer s.stream.mu.Unlock()
	return len(s.stream.buf), false, true
}

// DiscardUnread drops those bytes, and returns their number. The use calls it within Port.Write, to remove a response
// that an outage has delayed until the program had timed out.
func (s portSink) DiscardUnread() int {
	s.stream.mu.Lock()
	defer s.stream.mu.Unlock()
	n := len(s.stream.buf)
	s.stream.buf = s.stream.buf[:0]
	s.stream.changed.Broadcast()
	return n
}
