// Package chans provides channel operations that the packages of mesh share.
package chans

// Signal wakes the receiver of ch, unless a signal is already pending. It never blocks.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// IsClosed reports whether ch is closed. Nothing may be sent on ch.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
