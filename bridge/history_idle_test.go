package bridge_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/scope"
)

// idleness is the end of a history, in which app 0 leaves its port idle, and its agent is paused briefly.
type idleness struct {
	idle, shortPause time.Duration
	hasIdled         bool // the app had a connected port, and so the scene was played
}

func newIdleness(seed uint64) idleness {
	rng := rand.New(rand.NewPCG(seed, 3))
	return idleness{idle: time.Duration(3000+rng.IntN(9000)) * time.Millisecond, shortPause: time.Duration(1+rng.IntN(400)) * time.Millisecond}
}

// TestHistoryWithIdlePort leaves a PTY with max_stale idle for 20 minutes, and at full size for a day.
func TestHistoryWithIdlePort(t *testing.T) {
	idle := 20 * time.Minute
	if scope.IsFullSize(t) {
		idle = 24 * time.Hour
	}

	synctest.Test(t, func(t *testing.T) {
		seed := uint64(1)
		for h := newHistory(seed); !h.stale || !h.restarts || !h.isRough || !h.keepsPortOpen(); h = newHistory(seed) {
			seed++
		}

		h := newHistory(seed)
		h.idleness = idleness{idle: idle, shortPause: 400 * time.Millisecond}
		if err := h.run(); err != nil || !h.hasIdled {
			t.Fatalf("seed %d: the port was idle: %v, error: %v; want true and none\n%s", seed, h.hasIdled, err, h.logText())
		}
	})
}

func TestHistoryWithIdlePortAtFullSize(t *testing.T) { TestHistoryWithIdlePort(t) }

// checkCommandAfterIdleTime checks that a command arrives, however long ago the agent was late for a tick. All faults
// are over, and the apps are quiet.
func (h *history) checkCommandAfterIdleTime() error {
	a := h.apps[0]
	var p port
	a.set(func() { p = a.port })
	if p == nil || p.Status().State != use.Connected {
		return nil
	}

	var to io.Writer = p
	if t, isTerminal := p.(terminalPort); isTerminal {
		to = newIdleReader(t.current())
	}

	h.note("the agent of app 0 is %v late for a tick, and the port is idle for %v", h.shortPause, h.idle)
	h.hasIdled = true
	tick := time.Now().Truncate(time.Second).Add(time.Second)
	time.Sleep(time.Until(tick) - time.Nanosecond)
	a.agent.shut()
	time.Sleep(h.shortPause)
	a.agent.open()
	time.Sleep(h.idle)

	err := a.writeWords(to, 1)
	time.Sleep(time.Second)
	hasArrived := false
	h.stick.set(func() { _, hasArrived = h.stick.arrivals[wordID{0, a.number}] })
	if !hasArrived {
		return fmt.Errorf("LOST: word %d of app 0, the first after the idle time (error: %v)", a.number, err)
	}
	return nil
}

// idleReader stamps one write as an agent does that has been waiting at the empty buffer of a PTY.
type idleReader struct {
	use    *use.Use
	source *age.Source
}

func newIdleReader(u *use.Use) idleReader {
	source := age.NewSource(u.Clock.Now(), age.PTYCapacity, func() bool { return true })
	source.BeginRead()
	return idleReader{u, source}
}

func (r idleReader) Write(b []byte) (int, error) {
	unsent, err := r.use.SendStamped(b, r.source.EndRead())
	return len(b) - unsent, err
}
