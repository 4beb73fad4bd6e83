package bridge_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// roughness configures a rough run, in which faults overlap and programs reopen their ports. The zero value
// disables that.
type roughness struct {
	isRough bool
	hangup  use.Hangup    // hangup setting of the simulated PTY
	timeout time.Duration // if set, a program reopens its port when the device is silent for this long
	writes  int           // if set, a program restarts after this many writes
}

func newRoughness(rng *rand.Rand) roughness {
	r := roughness{isRough: true}
	r.hangup = []use.Hangup{use.HangupOutage, use.HangupReplug, use.HangupNever}[rng.IntN(3)]
	switch rng.IntN(3) {
	case 0:
		r.timeout = time.Duration(500+rng.IntN(3000)) * time.Millisecond
	case 1:
		r.writes = 1 + rng.IntN(20)
	}
	return r
}

func (r roughness) keepsPortOpen() bool { return r.timeout == 0 && r.writes == 0 }

// closesPort reports whether a program should close its port, given its number of writes and how long the device
// has been silent.
func (r roughness) closesPort(writes int, silence time.Duration) bool {
	hasTimedOut := r.timeout > 0 && silence > r.timeout
	isDone := r.writes > 0 && writes >= r.writes
	return hasTimedOut || isDone
}

// beginLastingFault randomly starts an outage or unplugs the device. The fault continues during the following
// steps.
func (h *history) beginLastingFault() {
	length := time.Duration(1+h.rng.IntN(7000)) * time.Millisecond
	until := time.Now().Add(length)

	switch h.rng.IntN(5) {
	case 0:
		h.note("the network is cut for %v", length)
		h.mu.Lock()
		h.downUntil = until
		h.mu.Unlock()
		h.each((*bridgetest.Stream).Cut)
		h.lasting.Go(func() {
			time.Sleep(length)
			h.heal()
		})
	case 1:
		h.note("the stick is pulled for %v", length)
		h.hides = true
		h.lossy = append(h.lossy, span{time.Now(), until})
		h.stick.pull()
		h.lasting.Go(func() {
			time.Sleep(length)
			h.stick.set(func() { h.stick.absent = false })
		})
	}
}

// checkRecovery checks that app 0 is connected again after the last fault, and that its new data reaches the
// device.
func (h *history) checkRecovery() error {
	h.note("the faults are over")
	a, rival := h.apps[0], h.apps[1]
	rival.set(func() { rival.wanted = false })
	a.set(func() { a.wanted = true })

	const limit = 4 * historyHold
	began := time.Now()
	var isFlowing, isConnected bool
	for time.Since(began) < limit {
		time.Sleep(100 * time.Millisecond)
		a.mu.Lock()
		p, written, times := a.port, a.written, a.times
		a.mu.Unlock()

		if last := len(written) - 1; last >= 0 && times[last].from.After(began) {
			h.stick.set(func() { _, isFlowing = h.stick.arrivals[wordID{0, written[last]}] })
		}
		isConnected = p != nil && p.Status().State == use.Connected
		if isFlowing && isConnected {
			return nil
		}
	}
	return fmt.Errorf("%v after the last fault: words of app 0 arrive: %v, its status is connected: %v; want both", limit, isFlowing, isConnected)
}

// wordID identifies a word by its writer and its number.
type wordID struct {
	who    uint8
	number uint16
}

// noteLossy records a fault in which even a fresh word may be lost. It lasts until end is called.
func (h *history) noteLossy() (end func()) {
	began := time.Now()
	return func() { h.lossy = append(h.lossy, span{began, time.Now()}) }
}

// overlap returns how much of the period s lies in the given periods.
func (s span) overlap(periods []span) (total time.Duration) {
	for _, p := range periods {
		total += max(0, min(p.until.Sub(p.from), p.until.Sub(s.from), s.until.Sub(p.from), s.until.Sub(s.from)))
	}
	return total
}

// touches reports whether s has a moment in common with any of the periods.
func (s span) touches(periods []span) bool {
	return slices.ContainsFunc(periods, func(p span) bool { return !p.from.After(s.until) && !p.until.Before(s.from) })
}

// arrival returns when the word with the index i in a.written arrived. The caller holds stick.mu.
func (a *app) arrival(i int) (time.Time, bool) {
	at, ok := a.h.stick.arrivals[wordID{a.who, a.written[i]}]
	return at, ok
}

// mayBeInTransfer reports whether a write may belong to the same command as an upload.
func (a *app) mayBeInTransfer(write span) bool {
	return slices.ContainsFunc(a.uploads, func(began time.Time) bool { return write.from.Sub(began).Abs() <= session.MaxBurst })
}

// checkAges checks the upper bound in docs/locks.md, "How late a command can be". The caller holds stick.mu, and the app
// has stopped.
func (a *app) checkAges() error {
	h := a.h
	if !h.stale {
		return nil
	}

	const allowance = time.Second // the simulated network has no delay
	bound := h.maxStale + allowance + time.Millisecond
	if h.isGateway {
		bound += h.maxStale + 100*time.Millisecond // the owner polls the socket
	}

	var progress time.Time // the last arrival of a transfer
	for i, number := range a.written {
		arrived, hasArrived := a.arrival(i)
		if !hasArrived {
			continue
		}

		wait := span{a.times[i].from, arrived}
		if progress.After(wait.from) {
			wait.from = progress
		}
		if age := wait.until.Sub(wait.from) - wait.overlap(h.slowTimes); age > bound {
			return fmt.Errorf("LATE: word %d of app %d arrived at an age of %v, want at most %v; the writes around it:\n%s",
				number, a.who, age, bound, a.writesAround(a.times[i].from))
		}
		if a.mayBeInTransfer(a.times[i]) {
			progress = arrived
		}
	}
	return nil
}

// checkFreshWords checks the lower bound. The next word that has arrived shows by when a lost word could have
// arrived too.
func (a *app) checkFreshWords() error {
	for lost := 0; lost < len(a.written); lost++ {
		if _, hasArrived := a.arrival(lost); hasArrived {
			continue
		}

		next := lost
		for next < len(a.written) && !a.hasArrived(next) {
			next++
		}
		if next == len(a.written) {
			return nil
		}
		if err := a.checkGap(lost, next); err != nil {
			return fmt.Errorf("%w; the writes around it:\n%s", err, a.writesAround(a.times[next-1].from))
		}
		lost = next
	}
	return nil
}

func (a *app) hasArrived(i int) bool {
	_, ok := a.arrival(i)
	return ok
}

// checkGap checks the loss of the words with the indexes from first up to next, which is the next one that has arrived.
func (a *app) checkGap(first, next int) error {
	h := a.h
	recovered, _ := a.arrival(next)
	silence := span{a.times[max(first-1, 0)].from, recovered}
	mayBeHungUp := silence.until.Sub(silence.from) >= historyHold || silence.touches(a.closes)
	if mayBeHungUp || silence.touches(h.lossy) || silence.touches(h.wayCuts) {
		return nil
	}

	// Writes of one command share its fate. After a pause or a restart, that includes all writes since it began.
	last := a.times[next-1]
	began := last.from
	for i := next - 1; i > 0 && began.Sub(a.times[i-1].from) <= session.BurstPause; i-- {
		began = a.times[i-1].from
	}
	for _, pause := range slices.Concat(h.pauses, h.downtimes) {
		if last.from.After(pause.from) && last.from.Sub(pause.until) <= session.MaxBurst && pause.from.Before(began) {
			began = pause.from
		}
	}

	wait := span{began, recovered}
	age := wait.until.Sub(wait.from) - wait.overlap(h.slowTimes)
	if !h.stale || age < h.maxStale {
		return fmt.Errorf("LOST: word %d of app %d was dropped at an age of at most %v, want it delivered", a.written[next-1], a.who, age)
	}

	// A long command is split after MaxBurst, so only one that has begun with the last lost write is certain.
	isTail := began.Equal(last.from) && a.times[next].from.Sub(last.from) <= session.BurstPause
	if isTail {
		return fmt.Errorf("TORN: word %d of app %d arrived without the start of its command", a.written[next], a.who)
	}
	return nil
}

// writesAround lists the writes within half a second of at, and whether each one's first word arrived.
func (a *app) writesAround(at time.Time) string {
	var text strings.Builder
	for i, write := range a.times {
		isFirstWord := i == 0 || a.times[i-1] != write
		if !isFirstWord || write.from.Sub(at).Abs() > 500*time.Millisecond {
			continue
		}

		fate := "lost"
		if arrived, ok := a.h.stick.arrivals[wordID{a.who, a.written[i]}]; ok {
			fate = fmt.Sprint("arrived at ", arrived.Sub(a.h.began))
		}
		fmt.Fprintf(&text, "  %v to %v word %d: %s\n", write.from.Sub(a.h.began), write.until.Sub(a.h.began), a.written[i], fate)
	}
	return text.String()
}
