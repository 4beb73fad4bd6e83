package attach_test

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLineHistories runs random sequences of operations on two consumers, and checks after each step:
//
//   - A PTY reports the settings that a program last set, or else the attachment's, or else the rule's.
//   - Each byte reaches the device with the settings that were in effect when it was written.
//   - On a shared device, the latest change wins. Opening a PTY that has its own settings counts as a change.
func TestLineHistories(t *testing.T) {
	var playing sync.WaitGroup
	turns := make(chan struct{}, 16) // 16 at a time, since each run mostly waits
	for seed := range seeds.Few(t, 64) {
		turns <- struct{}{}
		playing.Go(func() {
			defer func() { <-turns }()
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { newHistory(t, seed).play(30) })
		})
	}
	playing.Wait()
}

// history combines a lineFixture with a model of the expected line settings.
type history struct {
	*lineFixture
	random  *rand.Rand
	frame   line.Settings // the device's data bits and parity
	all     []*consumer
	set     map[*consumer]line.Settings // from the last tcsetattr, or zero if there was none
	now     line.Settings               // the device's settings while it is in use
	chosen  bool                        // whether the now field came from a consumer rather than the rule
	written []line.Settings             // expected settings of each byte in flight
	told    []string
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{random: rand.New(rand.NewPCG(seed, 0)), set: map[*consumer]line.Settings{}}
	h.frame = mustParse(t, pick(h, "1n81", "1n81", "1e71"))
	h.lineFixture = newLineFixture(t, profile.Rule{Line: h.anyLine(), Busy: pick(h, profile.BusyKick, profile.BusyShare)})
	h.old = h.random.IntN(3) == 0
	h.tell("rule %v, busy %v, owner without RuleLine %v", h.rule.Line, h.rule.Busy, h.old)
	for n := range byte(2) {
		c := h.consumer(n+1, h.anySpecLine(), pick(h, true, true, false))
		h.all = append(h.all, c)
		h.tell("%d has the line %q, a keeper %v", n+1, c.spec.Line, c.files != nil)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Log("\n" + strings.Join(h.told, "\n"))
		}
	})
	return h
}

func pick[T any](h *history, of ...T) T { return of[h.random.IntN(len(of))] }

func (h *history) tell(format string, args ...any) {
	h.told = append(h.told, fmt.Sprintf(format, args...))
	h.logger("test").Info(h.told[len(h.told)-1])
}

// anyLine returns random settings from a small set, so that repeats are common.
func (h *history) anyLine() line.Settings {
	s, _ := line.Parse(pick(h, "115200n81", "115200n81", "9600n81", "9600n82", "57600n81", "57600n81/rtscts", "250000n81/xonxoff"))
	return s.WithFrameOf(h.frame)
}

func (h *history) anySpecLine() line.Settings {
	return pick(h, line.Settings{}, line.Settings{}, h.anyLine())
}

// own returns the settings that c requests when it opens the device, or zero if it requests none.
func (h *history) own(c *consumer) line.Settings { return cmp.Or(h.set[c], c.spec.Line) }

func (h *history) open() []*consumer {
	return slices.DeleteFunc(slices.Clone(h.all), func(c *consumer) bool { return c.app == nil })
}

func (h *history) play(steps int) {
	for range steps {
		c := pick(h, h.all...)
		switch n := h.random.IntN(20); {
		case n < 11 && c.app == nil:
			h.begin(c)
		case n < 7:
			h.setAndWait(c)
		case n < 11:
			h.close(c)
		case n < 13:
			h.attachAgain(c)
		case n < 16:
			h.restart(c)
		default:
			pick(h, h.restartOwner, h.restartOwner, h.replug, h.outage, h.hangUp, h.changeRule)(c)
		}
		h.check()
	}
}

func (h *history) write(c *consumer) {
	h.t.Helper()
	h.written = append(h.written, h.now)
	c.write()
}

func (h *history) checkBytes() {
	h.t.Helper()
	if got := h.take(len(h.written)); !slices.Equal(got, h.written) {
		h.t.Fatalf("the stick got bytes at %v, want %v", got, h.written)
	}
	h.written = nil
}

func (h *history) check() {
	h.t.Helper()
	h.checkBytes()
	for _, c := range h.all {
		if c.app != nil {
			c.awaitState(use.Connected)
			wait.For(h.t, "line in the status", returns(h.now, func() line.Settings { return c.status().Line }))
			h.write(c)
			h.checkBytes()
		}
		if c.app == nil || !h.set[c].IsZero() {
			c.awaitShown(cmp.Or(h.own(c), h.rule.Line))
		}
	}
}

// tcsetattr applies either random settings or the PTY's current ones.
func (h *history) tcsetattr(c *consumer) {
	s := pick(h, h.anyLine(), c.shown().WithFrameOf(h.frame))
	h.tell("%d sets %v", c.id[0], s)
	c.tcsetattr(s)
	h.set[c], h.now, h.chosen = s, s, true
}

func (h *history) setAndWait(c *consumer) {
	h.tcsetattr(c)
	c.awaitNoticed(h.set[c])
	h.write(c)
}

// begin opens the PTY in one of three ways: without settings like cat, with settings, or only briefly like stty.
func (h *history) begin(c *consumer) {
	if h.rule.Busy != profile.BusyShare {
		for _, other := range h.open() {
			h.close(other)
		}
	}

	h.tell("%d opens", c.id[0])
	if own := h.own(c); !own.IsZero() || len(h.open()) == 0 {
		h.now, h.chosen = cmp.Or(own, h.rule.Line), !own.IsZero()
	}

	begun := func() int { return withLock(h.lineFixture, func() int { return c.begun }) }
	before := begun()
	c.app = openTTY(h.t, c.spec.PTY.Link)
	switch pick(h, "cat", "program", "stty") {
	case "program":
		h.tcsetattr(c)
	case "stty":
		h.tcsetattr(c)
		h.tell("%d closes at once", c.id[0])
		c.forget()
		wait.For(h.t, "stty had a session", returns(true, func() bool { return begun() > before }))
		c.awaitNoSession()
		return
	}
	h.write(c)
}

func (h *history) close(c *consumer) {
	h.tell("%d writes and closes", c.id[0])
	h.write(c)
	c.forget()
	h.checkBytes()
	c.awaitNoSession()
}

// losePTY updates the model after the consumer's PTY has been replaced by a fresh one.
func (h *history) losePTY(c *consumer) {
	c.forget()
	delete(h.set, c)
}

func (h *history) attachAgain(c *consumer) {
	if !h.old { // an old owner may publish a past session's settings instead of the rule's
		c.spec.Line = h.anySpecLine()
	}
	h.tell("%d detaches, and attaches with the line %q", c.id[0], c.spec.Line)
	c.must(c.attacher.Detach(c.spec.Where()))
	h.losePTY(c)
	c.attach()
	c.awaitNoSession()
}

func (h *history) restart(c *consumer) {
	killed := c.files != nil && pick(h, true, false)
	h.tell("%d restarts, killed %v", c.id[0], killed)
	if killed {
		c.kill()
	} else {
		c.end()
	}

	sets := false
	switch {
	case c.files == nil:
		h.losePTY(c)
	case c.app == nil:
		if !h.old && !c.spec.Line.IsZero() {
			c.spec.Line = h.anyLine()
			h.tell("%d has the line %q now", c.id[0], c.spec.Line)
		}
	default:
		if own := h.own(c); killed && len(h.open()) == 1 { // killing the only active consumer leads to a new session
			h.now, h.chosen = cmp.Or(own, h.rule.Line), !own.IsZero()
		}
		if sets = pick(h, true, false); sets {
			h.tcsetattr(c)
		}
	}

	h.startAlone(c)
	if sets {
		c.awaitNoticed(h.set[c])
		h.write(c)
	} else if c.app == nil {
		c.awaitNoSession()
	}
}

// startAlone starts the consumer's agent during an outage, and checks that a new PTY has the correct settings
// anyway.
func (h *history) startAlone(c *consumer) {
	h.change(func() { h.cut = true })
	c.start()
	if have, want := c.shown(), plain(cmp.Or(c.spec.Line, h.rule.Line)); c.files == nil && have != want {
		h.t.Fatalf("the new PTY shows %v, want %v", have, want)
	}
	h.change(func() { h.cut = false })
}

// meanwhile writes data and changes settings. Call it while the device is unreachable.
func (h *history) meanwhile(c *consumer) {
	if c.app == nil {
		return
	}
	h.write(c)
	for range h.random.IntN(3) {
		h.setAndWait(c)
	}
}

func (h *history) restartOwner(c *consumer) {
	h.tell("the owner restarts")
	h.stopOwner()
	open := h.open()
	for _, c := range open {
		wait.For(h.t, "connected", returns(false, func() bool { return c.status().State == use.Connected }))
	}

	// The restarted owner can only learn settings from the PTYs that are open.
	possible := []line.Settings{h.now}
	if !slices.ContainsFunc(open, func(c *consumer) bool { return h.own(c) == h.now }) {
		possible = nil
		for _, c := range open {
			possible = append(possible, cmp.Or(h.own(c), h.rule.Line))
		}
	}

	if len(open) == 1 {
		h.now, h.chosen = possible[0], !h.own(open[0]).IsZero()
		if c.app != nil && pick(h, true, false) { // no writes here, since they would be lost with the session
			h.tcsetattr(c)
			c.awaitNoticed(h.set[c])
		}
	}

	h.startOwner()
	if len(open) < 2 {
		return
	}

	for _, c := range open {
		c.awaitState(use.Connected)
	}
	for _, c := range open { // ensures that the owner has received all earlier settings
		c.write()
		h.now = h.take(1)[0]
	}

	if !slices.Contains(possible, h.now) {
		h.t.Fatalf("the stick has %v, want one of %v", h.now, possible)
	}
	h.chosen = slices.ContainsFunc(open, func(c *consumer) bool { return h.own(c) == h.now })
}

func (h *history) replug(c *consumer) {
	h.tell("the stick is replugged")
	h.setUnplugged(true)
	h.meanwhile(c)
	h.setUnplugged(false)
}

func (h *history) outage(c *consumer) {
	h.tell("outage")
	h.setCut(true)
	h.meanwhile(c)
	h.setCut(false)
}

// hangUp makes the agent replace the PTY, as it does when the hold time expires.
func (h *history) hangUp(c *consumer) {
	if c.app == nil {
		return
	}
	h.tell("%d is hung up", c.id[0])
	removeHost(h.t, h.publisher, c.id, c.app)
	c.forget()
	c.awaitNoSession()
}

func (h *history) changeRule(*consumer) {
	next := h.anyLine()
	if h.old || next == h.rule.Line || len(h.open()) > 1 { // two consumers may have reconnected in either order
		return
	}

	h.tell("the rule has %v now", next)
	port := func() *stickPort { return withLock(h.lineFixture, func() *stickPort { return h.port }) }
	before := port()
	h.rule.Line = next
	h.publisher.Update(profile.Policy{Rules: []profile.Rule{h.rule}})

	if len(h.open()) > 0 {
		wait.For(h.t, "the port was opened again", returns(true, func() bool { return port() != before }))
	}
	wait.For(h.t, "line of the rule in the registry", returns(next.String(), func() string {
		return withLock(h.lineFixture, func() string { return h.entry.RuleLine })
	}))

	if !h.chosen {
		h.now = next
	}
	for _, c := range h.all {
		if c.spec.Line.IsZero() {
			wait.For(h.t, "the consumer remembers the rule", returns(true, func() bool {
				return withLock(h.lineFixture, func() bool { return strings.Contains(string(c.stored), `"`+next.String()+`"`) })
			}))
		}
	}
}
