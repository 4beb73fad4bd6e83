// Package chans provides channel operations that the packages of bridge share.
package chans

import (
	"context"
	"time"
)

// Signal wakes the receiver of ch, unless a signal is already pending. It never blocks.
func Signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}

// Wait receives from ch. It returns false if ctx ends first.
func Wait[T any](ctx context.Context, ch <-chan T) bool {
	select {
	case <-ch:
		return true
	case <-ctx.Done():
		return false
	}
}

// Sleep waits for d. It returns false if ctx ends first.
func Sleep(ctx context.Context, d time.Duration) bool { return Wait(ctx, time.After(d)) }

// IsClosed reports whether ch is closed. Nothing may be sent on ch.
func IsClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}
