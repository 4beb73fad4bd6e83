package client

// Unread returns the number of bytes that the program has not read yet, so that the use can tell whether a Modbus
// program is behind its responses. The use sees each write and flush at once, so isBusy is false.
func (s portSink) Unread() (n int, isBusy, isVisible bool) {
	s.stream.mu.Lock()
	defer s.stream.mu.Unlock()
	return len(s.stream.buf), false, true
}
