package bridge_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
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

// ageBound returns how old a word may be when it arrives (docs/outages.md, "Limits of max_stale").
func (h *history) ageBound(wait span) time.Duration {
	const inFlight = time.Second
	bound := 2*historyStale + inFlight // a word may wait for max_stale again if the device is unavailable
	if h.isGateway {
		bound += historyStale
	}

	// Time spent waiting for a slow device does not count towards the age limit.
	for _, slow := range h.slowTimes {
		if slow.from.Before(wait.until) && slow.until.After(wait.from) {
			bound += slow.until.Sub(slow.from)
		}
	}
	return bound
}

// checkAges checks that no word arrived too long after the app began to write it. The caller holds stick.mu, and the
// app has stopped.
func (a *app) checkAges() error {
	if !a.h.stale {
		return nil
	}

	// Once part of a burst has arrived, the rest is delivered however old it is.
	const burstPause, longestBurst = 20 * time.Millisecond, 250 * time.Millisecond
	var burstEnd time.Time // words written up to this time may belong to such a burst

	for i, number := range a.written {
		written := a.times[i].from
		if i > 0 && written.Sub(a.times[i-1].until) > burstPause {
			burstEnd = time.Time{}
		}
		arrived, hasArrived := a.h.stick.arrivals[wordID{a.who, number}]
		if !hasArrived {
			// The word may have reached the owner and been lost there, so the rest of its burst may still arrive.
			// This exemption does not cover the rest of a blocked write.
			wasBlocked := a.times[i].until.After(written)
			writeContinues := i+1 < len(a.times) && a.times[i+1] == a.times[i]
			if a.h.hides && (!wasBlocked || !writeContinues) {
				burstEnd = a.times[i].until.Add(longestBurst)
			}
			continue
		}

		age, bound := arrived.Sub(written), a.h.ageBound(span{written, arrived})
		if age <= bound {
			burstEnd = written.Add(longestBurst)
		} else if written.After(burstEnd) {
			return fmt.Errorf("word %d of app %d was written from %v to %v and arrived %v late, want at most %v; the writes around it:\n%s",
				number, a.who, written.Sub(a.h.began), a.times[i].until.Sub(a.h.began), age, bound, a.writesAround(written))
		}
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
