package use

import (
	"context"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/backoff"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// A gatherer passes its bytes on at the latest when it holds gatherSize bytes, or when the oldest is gatherAge old.
const (
	gatherSize = 4096
	gatherAge  = 100 * time.Millisecond
)

// gatherer is a Sink that collects bytes, and passes them on in one write after a silence. The methods discard and
// stop may be called on a nil gatherer.
type gatherer struct {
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

func newGatherer(to link.Sink, silence time.Duration) *gatherer {
	g := &gatherer{Sink: to, silence: silence, retry: backoff.Backoff{First: time.Millisecond, Max: gatherAge}}
	g.timer = time.AfterFunc(time.Hour, func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.flushLocked()
	})
	g.timer.Stop()
	return g
}

func (g *gatherer) TryWrite(p []byte) (n int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n < len(p) && len(g.held) < gatherSize && g.failed == nil {
		n += g.holdLocked(p[n:])
		if len(g.held) == gatherSize {
			g.flushLocked()
		}
	}
	return n, g.failed
}

func (g *gatherer) Write(p []byte) (n int, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for err = g.failed; n < len(p) && err == nil; {
		n += g.holdLocked(p[n:])
		if len(g.held) == gatherSize {
			err = g.writeLocked()
		}
	}
	return n, err
}

// writeLocked blocks until the Sink has accepted the held bytes. It unlocks mu while it waits, because a program may
// flush its input before it reads again.
func (g *gatherer) writeLocked() error {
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
func (g *gatherer) holdLocked(p []byte) int {
	if len(g.held) == 0 {
		g.oldest = time.Now()
	}
	n := min(len(p), gatherSize-len(g.held))
	g.held = append(g.held, p[:n]...)
	g.timer.Reset(min(g.silence, gatherAge-time.Since(g.oldest)))
	return n
}

func (g *gatherer) releaseLocked(n int) { g.held = g.held[:copy(g.held, g.held[n:])] }

// flushLocked writes as many bytes as the program has room for, and schedules a retry for the rest.
func (g *gatherer) flushLocked() {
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
func (g *gatherer) Apply(ctx context.Context, c session.Control) {
	if c.Kind == session.KindGap {
		g.mu.Lock()
		g.flushLocked()
		g.mu.Unlock()
	}
	g.Sink.Apply(ctx, c)
}

// ControlArrived implements link.ArrivalObserver. It forwards the call if the wrapped Sink implements that
// interface.
func (g *gatherer) ControlArrived(c session.Control) {
	if to, ok := g.Sink.(link.ArrivalObserver); ok {
		to.ControlArrived(c)
	}
}

// discard drops the held bytes.
func (g *gatherer) discard() {
	if g == nil {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.held = g.held[:0]
}

// stop flushes the held bytes and stops the timer. It returns the number of bytes that the program had no room for.
func (g *gatherer) stop() (lost int) {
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

// sink returns the Sink for the use's links.
func (u *Use) sink() consumerSink {
	if u.gather != nil {
		return consumerSink{u.gather, u}
	}
	return consumerSink{u.programSink, u}
}

// stopGathering stops the gatherer. If the use is suspended, the bytes that remain count as a gap: the owner regards
// them as delivered, so the next process cannot get them again.
func (u *Use) stopGathering() {
	lost := u.gather.stop()
	u.mu.Lock()
	defer u.mu.Unlock()
	if lost > 0 && u.suspended {
		u.counters.countGap(uint64(lost))
	}
}
