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
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestLineHistories plays random histories with two consumers, and checks after each step:
//
//   - An untouched PTY shows the attachment's line, else the rule's. A touched one shows what was set.
//   - Each byte reaches the stick with the settings that were in force when it was written.
//   - On a shared device these are the last setter's. The open of a PTY with settings of its own sets them.
func TestLineHistories(t *testing.T) {
	var playing sync.WaitGroup
	turns := make(chan struct{}, 16) // a history mostly waits
	for seed := range seeds.Few(t, 64) {
		turns <- struct{}{}
		playing.Go(func() {
			defer func() { <-turns }()
			t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { newHistory(t, seed).play(30) })
		})
	}
	playing.Wait()
}

// history is a lineWorld with what the rules say about it.
type history struct {
	*lineWorld
	random  *rand.Rand
	frame   line.Settings // has the data bits and the parity of the stick
	all     []*consumer
	set     map[*consumer]line.Settings // by the last tcsetattr; zero: untouched
	now     line.Settings               // of the stick, while it is in use
	chosen  bool                        // now comes from a consumer, not from the rule
	written []line.Settings             // for the bytes that are on their way
	told    []string
}

func newHistory(t *testing.T, seed uint64) *history {
	h := &history{random: rand.New(rand.NewPCG(seed, 0)), set: map[*consumer]line.Settings{}}
	h.frame = mustParse(t, pick(h, "1n81", "1n81", "1e71"))
	h.lineWorld = newLineWorld(t, profile.Rule{Line: h.anyLine(), Busy: pick(h, profile.BusyKick, profile.BusyShare)})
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

// anyLine has few results, so that equal settings are frequent.
func (h *history) anyLine() line.Settings {
	s, _ := line.Parse(pick(h, "115200n81", "115200n81", "9600n81", "9600n82", "57600n81", "57600n81/rtscts", "250000n81/xonxoff"))
	return s.WithFrameOf(h.frame)
}

func (h *history) anySpecLine() line.Settings {
	return pick(h, line.Settings{}, line.Settings{}, h.anyLine())
}

// own returns the settings that go with an open; zero: none.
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

// tcsetattr sets other settings, or writes back what the PTY shows.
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

// begin opens the PTY as cat, a program or stty does.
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
	begun := func() int { return look(h.lineWorld, func() int { return c.begun }) }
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

// losePTY notes that the consumer's PTY was replaced by an untouched one.
func (h *history) losePTY(c *consumer) {
	c.forget()
	delete(h.set, c)
}

func (h *history) attachAgain(c *consumer) {
	if !h.old { // else its first look at the registry might find what a session has left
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
		if own := h.own(c); killed && len(h.open()) == 1 { // a new session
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

// startAlone starts an agent that reaches nobody at first. A new PTY has the right line at once.
func (h *history) startAlone(c *consumer) {
	h.change(func() { h.cut = true })
	c.start()
	if have, want := c.shown(), plain(cmp.Or(c.spec.Line, h.rule.Line)); c.files == nil && have != want {
		h.t.Fatalf("the new PTY shows %v, want %v", have, want)
	}
	h.change(func() { h.cut = false })
}

// meanwhile writes and sets while no byte can reach the stick.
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
	// The new owner knows only what the open PTYs tell it.
	possible := []line.Settings{h.now}
	if !slices.ContainsFunc(open, func(c *consumer) bool { return h.own(c) == h.now }) {
		possible = nil
		for _, c := range open {
			possible = append(possible, cmp.Or(h.own(c), h.rule.Line))
		}
	}
	if len(open) == 1 {
		h.now, h.chosen = possible[0], !h.own(open[0]).IsZero()
		if c.app != nil && pick(h, true, false) { // bytes would be lost with the session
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
	for _, c := range open { // then the owner has all that they sent before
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

// hangUp makes the agent replace the PTY, as after the hold time.
func (h *history) hangUp(c *consumer) {
	if c.app == nil {
		return
	}
	h.tell("%d is hung up", c.id[0])
	h.publisher.EndPeer(c.id, session.CloseError{Code: session.CodeRemoved})
	if n, err := c.app.Read(make([]byte, 1)); n != 0 || err == nil {
		h.t.Fatalf("the application read %d bytes, %v", n, err)
	}
	c.forget()
	c.awaitNoSession()
}

func (h *history) changeRule(*consumer) {
	next := h.anyLine()
	if h.old || next == h.rule.Line || len(h.open()) > 1 { // two may have come back in any order
		return
	}
	h.tell("the rule has %v now", next)
	port := func() *stickPort { return look(h.lineWorld, func() *stickPort { return h.port }) }
	before := port()
	h.rule.Line = next
	h.publisher.Update(profile.Policy{Rules: []profile.Rule{h.rule}})
	if len(h.open()) > 0 {
		wait.For(h.t, "the port was opened again", returns(true, func() bool { return port() != before }))
	}
	wait.For(h.t, "line of the rule in the registry", returns(next.String(), func() string {
		return look(h.lineWorld, func() string { return h.entry.RuleLine })
	}))
	if !h.chosen {
		h.now = next
	}
	for _, c := range h.all {
		if c.spec.Line.IsZero() {
			wait.For(h.t, "the consumer remembers the rule", returns(true, func() bool {
				return look(h.lineWorld, func() bool { return strings.Contains(string(c.stored), `"`+next.String()+`"`) })
			}))
		}
	}
}
