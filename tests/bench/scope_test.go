package bench

import (
	"context"
	"os"
	"os/signal"
	"testing"

	"golang.org/x/sys/unix"
)

// scope is a testing.TB whose cleanups can be run before the benchmark ends. Its context is cancelled when the
// user interrupts the run, so that pending waits fail and the cleanups remove processes and namespaces.
type scope struct {
	testing.TB
	ctx      context.Context
	cleanups []func()
}

// newScope returns a scope that is closed automatically when tb finishes.
func newScope(tb testing.TB) *scope {
	s := &scope{TB: tb, ctx: tb.Context()}
	tb.Cleanup(s.close)
	return s
}

// interruptible returns the scope for a whole run. The first SIGINT or SIGTERM cancels its context, and a second
// one terminates the process.
func interruptible(tb testing.TB) *scope {
	ctx, stop := signal.NotifyContext(tb.Context(), os.Interrupt, unix.SIGTERM)
	context.AfterFunc(ctx, stop)
	s := newScope(tb)
	s.ctx = ctx
	tb.Cleanup(stop)
	return s
}

// Cleanup implements testing.TB.
func (s *scope) Cleanup(f func()) { s.cleanups = append(s.cleanups, f) }

// Context implements testing.TB.
func (s *scope) Context() context.Context { return s.ctx }

// close runs the cleanups in reverse order, including any that are registered by another cleanup.
func (s *scope) close() {
	for len(s.cleanups) > 0 {
		last := len(s.cleanups) - 1
		f := s.cleanups[last]
		s.cleanups = s.cleanups[:last]
		f()
	}
}

func TestScope(t *testing.T) {
	var order string
	s := newScope(t)
	s.Cleanup(func() { order += "a" })
	s.Cleanup(func() { order += "b"; s.Cleanup(func() { order += "c" }) })
	s.close()
	s.close()
	if order != "bca" {
		t.Errorf("cleanups ran in the order %q, want bca", order)
	}
}
