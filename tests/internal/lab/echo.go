package lab

import (
	"io"
	"sync"
	"testing"
	"time"
)

// NewEchoTTY returns a device that echoes at once.
func NewEchoTTY(tb testing.TB) *TTY {
	tty := NewTTY(tb)
	var echoing sync.WaitGroup
	echoing.Go(func() { _, _ = io.Copy(tty, tty) })
	tb.Cleanup(func() {
		_ = tty.SetDeadline(time.Unix(1, 0))
		echoing.Wait()
	})
	return tty
}
