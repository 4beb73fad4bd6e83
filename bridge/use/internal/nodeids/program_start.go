package nodeids

import "sync/atomic"

// zwaveNAK is the first byte of a Z-Wave program that starts, as the Serial API asks.
const zwaveNAK = 0x15

// programStart recognises a Z-Wave program that starts, as opposed to one that only reopens its port. Z-Wave JS reopens
// its port without a NAK, and otherwise sends one only for a damaged frame. It is safe for concurrent use.
type programStart struct {
	isPast atomic.Bool // the program has written or received bytes, in this process or the previous one
}

// isAnnouncedBy reports whether a write is that of a program that starts. Call it for each write.
func (s *programStart) isAnnouncedBy(p []byte) bool {
	return len(p) > 0 && !s.isPast.Swap(true) && p[0] == zwaveNAK
}

// noteReceived must be called before p is passed to the program.
func (s *programStart) noteReceived(p []byte) {
	if len(p) > 0 {
		s.isPast.Store(true)
	}
}
