package control

import (
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// commandBoundary lets a stopping agent cut a program's stream between two commands. Otherwise the device would get
// the start of a command, and its end might expire during the restart. It is safe for concurrent use.
type commandBoundary struct {
	mu         sync.Mutex
	lastBegan  time.Time // when the program's latest dated command began
	isStopping bool
}

// admits reports whether a frame from the program may still be copied.
func (b *commandBoundary) admits(f session.Frame) bool {
	if !f.BeginsCommand() {
		return true
	}

	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.isStopping {
		b.lastBegan = time.Now()
	}
	return !b.isStopping
}

// await admits no further command, and blocks until the current one has been copied.
func (b *commandBoundary) await() {
	b.mu.Lock()
	b.isStopping = true
	left := session.MaxBurst + session.BurstPause - time.Since(b.lastBegan)
	b.mu.Unlock()

	<-time.After(left)
}
