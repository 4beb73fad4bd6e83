package guarantees

import (
	"fmt"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// This file checks both bounds of docs/locks.md, "How late a command can be".

// readDelay is how late the test's devices and programs may notice an event.
const readDelay = 250 * time.Millisecond

// checkAges checks that no command arrived later than max_stale and the allowance permit.
func (a *routeAudit) checkAges(p *trialProgram) error {
	if a.route.maxStale == 0 {
		return nil
	}

	for _, c := range p.commands {
		bound := a.route.maxStale + session.MinAllowance + 2*a.trial.roundTrip + readDelay
		if a.route.isGateway {
			bound += a.route.maxStale
		}
		if a.trial.faults.during(c.began, c.at).has(deskPause) {
			bound += time.Second
		}

		arrived, hasArrived := a.arrivals[c.id]
		if hasArrived && arrived-c.at > bound {
			return fmt.Errorf("LATE: %v was written at %v and arrived %v later, want at most %v", c.id, c.at, arrived-c.at, bound)
		}
	}
	return nil
}

// silence is the time around a lost command in which the device received nothing from its program.
type silence struct {
	from, until time.Duration
	faults      trialFaults
}

// silenceAround returns the time from the last command of p that arrived before its command i, up to the next one.
// The lost command could have arrived at the end of that time at the latest.
func (a *routeAudit) silenceAround(p *trialProgram, i int) silence {
	s := silence{until: a.ended}
	for _, c := range p.commands[:i] {
		if _, hasArrived := a.arrivals[c.id]; hasArrived {
			s.from = c.began
		}
	}
	for _, c := range p.commands[i+1:] {
		if arrived, hasArrived := a.arrivals[c.id]; hasArrived {
			s.until = arrived
			break
		}
	}

	s.faults = a.trial.faults.outages().during(s.from-readDelay, s.until)
	return s
}

// checkGoodData checks that no command was lost without a reason that the manual gives.
func (a *routeAudit) checkGoodData(p *trialProgram) error {
	for i, c := range p.commands {
		if !a.isLost(c) {
			continue
		}

		s := a.silenceAround(p, i)
		hasReason := c.at > a.trial.calmUntil && (a.mayLoseFreshData(c, s) || a.mayHaveExpired(c, s))
		if !hasReason {
			return fmt.Errorf("LOST: %v was written at %v and never arrived, although the next command did at %v", c.id, c.at, s.until)
		}
	}
	return nil
}

// mayLoseFreshData reports whether there was a crash, an unplug, a hang-up or an owner's restart during an outage.
func (a *routeAudit) mayLoseFreshData(c writtenCommand, s silence) bool {
	const goCloseTime = 2 * time.Second // how long Port.Close waits
	hold := a.route.hold
	if c.opening.opened > s.from {
		hold = min(hold, session.DefaultHold) // a program that starts during an outage does not get the rule's hold time
	}

	switch {
	case a.hasHangup(c.at, s.until):
		return true // a replug's hang-up comes after its fault has ended; checkHangups checks that there was a reason
	case len(s.faults) == 0:
		return false
	case s.faults.has(shedCrash, deskCrash, devicesOut):
		return true
	case s.faults.has(shedRestart) && len(s.faults) > 1:
		return true
	case c.opening.wasHungUp, s.until-s.from > hold:
		return true
	case a.route.kind.isSocket() && s.faults.has(deskRestart):
		return true
	}
	return a.route.kind.isGoProgram() && c.opening.closed > 0 && s.until-c.opening.closed > goCloseTime
}

// mayHaveExpired reports whether the command, or the kernel buffer that it was in, can have been too old.
func (a *routeAudit) mayHaveExpired(c writtenCommand, s silence) bool {
	if a.route.maxStale == 0 || len(s.faults) == 0 {
		return false
	}

	// Data has flowed again if a command has arrived after the last fault, so later commands are in time.
	if s.from > s.faults.end() {
		return false
	}

	written := c.began
	if isFirstInput := a.route.kind == routeConsole && c.opening.opened > s.from; isFirstInput {
		written = c.opening.opened // the console reads its pipe only once it has the device
	}
	for _, f := range s.faults {
		if f.kind.target() == "desk" && f.began < written && written < f.ended+resumeTime {
			written = f.began
		}
	}
	return s.until-written > a.route.maxStale
}

// checkWholeCommands checks the stray bytes that the device has received. A cut or a pause may take the end of a
// command that was written in pieces. Only a fault that loses fresh data may take its start.
func (a *routeAudit) checkWholeCommands() error {
	var previous time.Duration
	for _, c := range a.route.device.commands() {
		faults := a.trial.faults.outages().during(previous-readDelay, c.at)
		isLossy := faults.has(shedCrash, deskCrash, devicesOut) || a.wasHungUp(previous, c.at) || (len(faults) > 1 && faults.has(shedRestart))
		onlyStarts := strings.HasPrefix(c.stray, "<") && !strings.Contains(c.stray, ">")

		switch {
		case c.stray == "":
		case a.route.style == inPieces && (isLossy || a.hasSlowPieces(previous, c.at)):
		case a.route.style == inPieces && onlyStarts && faults.has(networkCut, shedPause, deskPause):
		default:
			return fmt.Errorf("DAMAGED: the device received %q before %v, want only whole commands", c.stray, c.id)
		}
		previous = a.writtenAt(c.id)
	}
	return nil
}

func (a *routeAudit) writtenAt(id commandID) time.Duration {
	for _, p := range a.route.programs {
		if p.name == id.program && id.number < len(p.commands) {
			return p.commands[id.number].began
		}
	}
	return 0
}

// wasHungUp reports whether a program lost its port between two times.
func (a *routeAudit) wasHungUp(from, until time.Duration) bool {
	return a.hasHangup(from, until) || until-from > a.route.hold
}

// hasHangup reports whether a program noticed a hang-up between two times. The programs of a shared port have one session.
func (a *routeAudit) hasHangup(from, until time.Duration) bool {
	for _, p := range a.route.programs {
		for _, opening := range p.openings {
			if opening.wasHungUp && from <= opening.closed && opening.closed <= until {
				return true
			}
		}
	}
	return false
}

// hasSlowPieces reports whether the test itself has paused for so long between two pieces that they were two commands.
func (a *routeAudit) hasSlowPieces(from, until time.Duration) bool {
	for _, c := range a.route.programs[0].commands {
		if from <= c.began && c.began <= until && c.longestPause > session.BurstPause/2 {
			return true
		}
	}
	return false
}
