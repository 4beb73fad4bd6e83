package slot

// response says whether the device has sent bytes since the port last accepted any.
type response int

const (
	noResponse          response = iota
	responseWhileQueued          // the driver may still have held written bytes
	responseAfterQueue           // the driver's output queue was empty
)

// NoteReceived records that bytes from the device were just read from port.
//
// It checks the driver's output queue now, because a board that restarts can be gone before the next tick.
func (s *Slot) NoteReceived(port Port) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.port != port || s.settled == s.written || s.response == responseAfterQueue {
		return
	}

	s.response = responseWhileQueued
	if q, ok := port.(Queuer); ok {
		if queued, err := q.Queued(); err == nil && queued == 0 {
			s.response = responseAfterQueue
		}
	}
}

// WasAnswered reports whether the uncertain bytes that Remove has just counted have probably arrived: all of them
// had left the driver, and the device has sent something since the last write. That proves nothing, because the device
// may have sent it unasked, while the last bytes were still in the UART chip.
func (s *Slot) WasAnswered() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.response == responseAfterQueue || (s.response == responseWhileQueued && s.leftDriver == s.written)
}
