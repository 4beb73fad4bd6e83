// Package chans provides channel operations that the packages of bridge share.
package chans

// Signal wakes the receiver of ch, unless a signal is already pending. It never blocks.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
