package ptyuart_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// awaitNote skips notes until one contains part.
func (r *fixture) awaitNote(part string) {
	r.Helper()
	for !strings.Contains(wait.Receive(r, "the note "+part, r.notes), part) {
	}
}

func newNeverFixture(t *testing.T) *fixture {
	r := newFixtureWith(t, func(c *use.Config, o *use.Options) {
		c.Hold = time.Second
		o.Hangup = use.HangupNever
	}, session.CapabilityModem)
	r.must(r.main.try(unix.TCSBRK, 0)) // ensures that nothing is still in flight
	r.want("break 0 250ms")
	return r
}

// With HangupNever, a program keeps its descriptor through a lost session. What it writes meanwhile never reaches the
// device, and its calls do not fail.
func TestNeverKeepsThePortOpen(t *testing.T) {
	r := newNeverFixture(t)
	r.link.Close(session.CloseError{Code: session.CodeKicked})
	r.awaitNote("the port stays open")
	r.write("late")
	r.must(r.main.try(unix.TCSBRK, 1)) // a drain
	r.must(r.drive(unix.TIOCMBIC, unix.TIOCM_RTS))
	if got := r.lines(); got != unix.TIOCM_DTR {
		t.Errorf("the modem lines without a device are %#x, want only DTR", got)
	}

	r.dials <- struct{}{}
	wait.Receive(t, "the session", r.ready)
	r.awaitNote("the device is back")
	r.awaitNote("up to 4 bytes for the device were lost")
	r.write("x")
	var saw string
	wait.Until(t, "the device gets new bytes", func() bool {
		r.mu.Lock()
		defer r.mu.Unlock()
		saw = strings.Join(r.saw, ", ")
		return strings.HasSuffix(saw, "x")
	})
	if strings.Contains(saw, "late") {
		t.Errorf("the owner saw %q, want no bytes from the outage", saw)
	}

	r.setInputs(line.CTS)
	wait.Until(t, "the program sees CTS", func() bool { return r.lines() == unix.TIOCM_DTR|unix.TIOCM_CTS })
	if r.isHungUp(0) {
		t.Error("the terminal was hung up")
	}
}

// A call that waits for the owner returns when the hold time expires. Otherwise the command that the program writes
// next would reach the device after an outage of any length.
func TestNeverEndsBlockedCalls(t *testing.T) {
	r := newNeverFixture(t)
	r.link.Close(session.CloseError{Code: session.CodeKicked})
	result := make(chan error, 1)
	go func() { result <- r.drive(unix.TIOCMBIC, unix.TIOCM_RTS) }()

	r.must(wait.Receive(t, "the result of the call", result))
	if got := r.lines(); got != unix.TIOCM_DTR {
		t.Errorf("the modem lines are %#x, want only DTR", got)
	}

	r.dials <- struct{}{}
	wait.Receive(t, "the session", r.ready)
	r.want("none of rts")
}

// A printer's or a board's program runs jobs, so it must not get the advice for pollers.
func TestAutoIsAdvisedByKind(t *testing.T) {
	for kind, want := range map[string]bool{"serial": true, "printer": false, "board": false} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			r := newFixtureWith(t, func(c *use.Config, _ *use.Options) {
				c.Hold = time.Second
				resolve := c.Resolve
				c.Resolve = func(ctx context.Context, query string) (use.Target, error) {
					target, err := resolve(ctx, query)
					target.Kind = kind
					return target, err
				}
			}, session.CapabilityModem)
			r.must(r.main.try(unix.TCSBRK, 0)) // ensures that nothing is still in flight
			r.want("break 0 250ms")

			r.link.Close(session.CloseError{Code: session.CodeKicked})
			r.awaitNote("hung up")
			r.dials <- struct{}{}
			wait.Receive(t, "the session", r.ready)
			r.awaitNote("can be opened again")
			if advice := r.port.StrandedAdvice(); strings.Contains(advice, "--hangup auto") != want || advice == "" {
				t.Errorf("the advice is %q, want --hangup auto in it: %t", advice, want)
			}
		})
	}
}
