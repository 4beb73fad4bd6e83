package attach_test

import (
	"os"
	"slices"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

func (c *consumer) wantByteAt(want line.Settings) {
	c.w.t.Helper()
	c.write()
	if got := c.w.take(1); !slices.Equal(got, []line.Settings{want}) {
		c.w.t.Fatalf("the stick got a byte at %v, want %v", got, want)
	}
}

// On the first start, a PTY exists before the device is known, so it has default settings. It later switches to
// the rule's settings, unless a program has set its own.
func TestGuessedLine(t *testing.T) {
	rule := mustParse(t, "9600n81")
	w := newLineFixture(t, profile.Rule{Line: rule, Busy: profile.BusyShare})
	w.setCut(true)
	setter, idle := w.consumer(1, line.Settings{}, false), w.consumer(2, line.Settings{}, false)
	idle.awaitShown(line.Default())
	setter.app = openTTY(t, setter.spec.PTY.Link)
	setter.tcsetattr(line.Default())
	w.setCut(false)
	setter.wantByteAt(line.Default())
	idle.awaitShown(rule)
	if s := idle.status(); s.State != use.Ready || withLock(w, func() int { return idle.begun }) > 0 {
		t.Errorf("status of the idle consumer = %+v, want ready without ever opening a session", s)
	}
}

// A version 0.1.0 owner publishes the last session's settings instead of the rule's. The consumer learns the
// rule's settings from its first session that requests none.
func TestRuleOfOldOwner(t *testing.T) {
	rule, left := mustParse(t, "9600n81"), mustParse(t, "57600n81")
	w := newLineFixture(t, profile.Rule{Line: rule})
	w.old = true
	first := w.consumer(1, left, false)
	first.app = openTTY(t, first.spec.PTY.Link)
	first.wantByteAt(left)
	first.forget()
	first.awaitNoSession()
	wait.For(w.t, "line in the registry", returns(left.String(), func() string { return withLock(w, func() string { return w.entry.Line }) }))

	c := w.consumer(2, line.Settings{}, false)
	c.awaitShown(left)
	c.app = openTTY(t, c.spec.PTY.Link)
	c.wantByteAt(rule)
	c.forget()
	c.awaitShown(rule)
}

// Applying the same settings repeatedly during an outage must not fill the session's control queue.
func TestManyEqualSettings(t *testing.T) {
	w := newLineFixture(t, profile.Rule{})
	c, set := w.consumer(1, line.Settings{}, false), mustParse(t, "1200n81")
	w.setCut(true)
	c.app = openTTY(t, c.spec.PTY.Link)
	const times = 300 // more than the 256 entries of the control queue
	for range times {
		c.tcsetattr(set)
		c.write()
	}
	w.setCut(false)
	if got := slices.Compact(w.take(times)); !slices.Equal(got, []line.Settings{set}) {
		t.Errorf("the stick got bytes at %v, want %v", got, set)
	}
}

// A program changes the PTY's settings while the previous program's data is still queued. The agent then hangs up
// and replaces the PTY, which must keep the new settings.
func TestSetBeforeHangUp(t *testing.T) {
	w := newLineFixture(t, profile.Rule{})
	c, set := w.consumer(1, line.Settings{}, false), mustParse(t, "1200n81")
	c.app = openTTY(t, c.spec.PTY.Link)
	c.wantByteAt(line.Default())

	w.setUnplugged(true)
	c.write()
	c.forget()
	c.app = openTTY(t, c.spec.PTY.Link)
	c.tcsetattr(set)

	removeHost(t, w.publisher, c.id, c.app)

	c.forget()
	w.setUnplugged(false)
	c.awaitShown(set)
	wait.For(w.t, "the link is there", returns(nil, func() error { _, err := os.Stat(c.spec.PTY.Link); return err }))
	c.app = openTTY(t, c.spec.PTY.Link)
	c.wantByteAt(set)
}

// Settings that a program changes while the owner is reopening a replugged device must still be applied.
func TestSetWhilePortOpens(t *testing.T) {
	w := newLineFixture(t, profile.Rule{})
	c, set := w.consumer(1, line.Settings{}, false), mustParse(t, "1200n81")
	c.app = openTTY(t, c.spec.PTY.Link)
	c.wantByteAt(line.Default())

	opening, goOn := make(chan struct{}, 1), make(chan struct{})
	open := sync.OnceFunc(func() { close(goOn) })
	defer open()
	w.change(func() {
		w.slowOpen = func() {
			signal(opening)
			<-goOn
		}
		w.port.Unplug(bridgetest.ErrUnplugged)
	})
	wait.Receive(t, "the open to begin", opening)

	c.tcsetattr(set)
	wait.For(w.t, "line at the owner", returns(set, func() line.Settings { return w.publisher.Sessions()[0].Line }))
	open()
	c.wantByteAt(set)
}

// On a shared device, the latest settings win. That includes the parity, which a PTY takes from the rule.
func TestParityOfAnotherConsumer(t *testing.T) {
	rule, even := mustParse(t, "9600n81"), mustParse(t, "9600e71")
	w := newLineFixture(t, profile.Rule{Line: rule, Busy: profile.BusyShare})
	c, other := w.consumer(1, line.Settings{}, false), w.consumer(2, even, false)
	c.awaitShown(rule)
	c.app, other.app = openTTY(t, c.spec.PTY.Link), openTTY(t, other.spec.PTY.Link)
	c.awaitState(use.Connected)

	reopen := func(line.Settings) {
		c.forget()
		c.awaitNoSession()
		c.app = openTTY(t, c.spec.PTY.Link)
		c.awaitState(use.Connected)
	}

	for _, step := range []struct {
		call func(line.Settings)
		want line.Settings
	}{{c.tcsetattr, mustParse(t, "1200n81")}, {c.tcsetattr, rule}, {reopen, rule}} {
		other.tcsetattr(even)
		other.wantByteAt(even)
		wait.For(w.t, "line in the status", returns(even, func() line.Settings { return c.status().Line }))
		step.call(step.want)
		c.wantByteAt(step.want)
		wait.For(w.t, "line in the status", returns(step.want, func() line.Settings { return c.status().Line }))
	}
}
