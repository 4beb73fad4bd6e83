// Package gather joins a device's bytes into larger writes, for programs that expect a whole message in one read.
// It runs one timer, until Stop is called.
package gather

import (
	"context"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// A Gatherer passes its bytes on at the latest when it holds maxSize bytes, or when the oldest is maxAge old.
const (
	maxSize = 4096
	maxAge  = 100 * time.Millisecond
)

// Gatherer is a Sink that collects bytes, and passes them on in one write after a silence. The methods Discard and
// Stop may be called on a nil Gatherer.
type Gatherer struct {
	link.Sink
	silence time.Duration

	mu     sync.Mutex // also held during each TryWrite of Sink
	held   []byte
	oldest time.Time // when the first held byte arrived
	timer  *time.Timer
	// retry paces the writes while the program has no room. It starts with a short pause, because a virtual stick
	// accepts 500 bytes at a time and has room again almost immediately.
	retry  backoff.Backoff
	failed error // the error from the last flush
}

// New returns a Gatherer that writes to the given Sink.
func New(to link.Sink, silence time.Duration) *Gatherer {
	g := &Gatherer{Sink: to, silence: silence, retry: backoff.Backoff{First: time.Millisecond, Max: maxAge}}
	g.timer = time.AfterFunc(time.Hour, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.flushLocked()
	})
	g.timer.Stop()
	return g
}

// TryWrite accepts as much of p as fits, without blocking.
func (g *Gatherer) TryWrite(p []byte) (n int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n < len(p) && len(g.held) < maxSize && g.failed == nil {
		n += g.holdLocked(p[n:])
		if len(g.held) == maxSize {
			g.flushLocked()
		}
	}
	return n, g.failed
}

// Write accepts all of p. It blocks while both the Gatherer and the program are full.
func (g *Gatherer) Write(p []byte) (n int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for err = g.failed; n < len(p) && err == nil; {
		n += g.holdLocked(p[n:])
		if len(g.held) == maxSize {
			err = g.writeLocked()
		}
	}
	return n, err
}

// writeLocked blocks until the Sink has accepted the held bytes. It unlocks mu while it waits, because a program may
// flush its input before it reads again.
func (g *Gatherer) writeLocked() error {
	all := g.held
	g.held = nil
	g.mu.Unlock()
	n, err := g.Sink.Write(all)
	g.mu.Lock()
	g.held = all
	g.releaseLocked(n)
	return err
}

// holdLocked buffers as much of p as fits, and returns the number of bytes buffered.
func (g *Gatherer) holdLocked(p []byte) int {
	if len(g.held) == 0 {
		g.oldest = time.Now()
	}
	n := min(len(p), maxSize-len(g.held))
	g.held = append(g.held, p[:n]...)
	g.timer.Reset(min(g.silence, maxAge-time.Since(g.oldest)))
	return n
}

func (g *Gatherer) releaseLocked(n int) { g.held = g.held[:copy(g.held, g.held[n:])] }

// flushLocked writes as many bytes as the program has room for, and schedules a retry for the rest.
func (g *Gatherer) flushLocked() {
	if len(g.held) == 0 || g.failed != nil {
		return
	}
	n, err := g.Sink.TryWrite(g.held)
	g.releaseLocked(n)
	if n > 0 {
		g.retry.Reset()
	}
	g.failed = err
	if len(g.held) > 0 {
		g.timer.Reset(g.retry.Next())
	}
}

// Apply passes a control on immediately. If the control is a gap, it first flushes the bytes that precede the gap.
func (g *Gatherer) Apply(ctx context.Context, c session.Control) {
	if c.Kind == session.KindGap {
		g.mu.Lock()
		g.flushLocked()
		g.mu.Unlock()
	}
	g.Sink.Apply(ctx, c)
}

// ControlArrived implements link.ArrivalObserver. It forwards the call if the wrapped Sink implements that
// interface.
func (g *Gatherer) ControlArrived(c session.Control) {
	if to, ok := g.Sink.(link.ArrivalObserver); ok {
		to.ControlArrived(c)
	}
}

// Discard drops the held bytes.
func (g *Gatherer) Discard() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = g.held[:0]
}

// Stop flushes the held bytes and stops the timer. It returns the number of bytes that the program had no room for.
func (g *Gatherer) Stop() (lost int) {
	if g == nil {
		return 0
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.flushLocked()
	g.timer.Stop()
	lost = len(g.held)
	g.held = nil
	return lost
}
