package guarantees

import (
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/traffic"
)

const (
	// resumeTime is how long the agents may take to find each other, or a device, after a fault.
	resumeTime = 3 * time.Second
	// hangupRace is how long a write may still succeed before a program notices that it was hung up.
	hangupRace = 100 * time.Millisecond
)

// routeAudit compares what the programs of a route wrote with what its device received. The programs have stopped.
type routeAudit struct {
	trial *trial
	route *trialRoute
	// From recovered to ended, all faults were over and data flowed. Later commands may still be in flight.
	recovered, ended time.Duration

	arrivals map[commandID]time.Duration
	events   []client.Event
}

// trialSummary shows how much a trial has exercised.
type trialSummary struct{ written, delayed, lost int }

func (s trialSummary) String() string {
	return fmt.Sprintf("%d commands, %d delayed by over %v, %d lost", s.written, s.delayed, traffic.InFlight, s.lost)
}

// check reports the first violation of each guarantee, with the route's timeline and events.
func (a *routeAudit) check(summary *trialSummary) {
	t := a.trial.t
	answer, err := a.trial.desk.Client().Events(t.Context(), a.route.name)
	if err != nil {
		t.Fatalf("get the events of %s: %v", a.route.name, err)
	}
	a.events, a.arrivals = answer.Events, a.route.device.arrivals()

	violations := []error{a.checkDevice(), a.checkWholeCommands(), a.checkLossesAreCounted()}
	for _, p := range a.route.programs {
		violations = append(violations, a.checkOrder("program "+p.name, p.responses), a.checkAges(p), a.checkGoodData(p), a.checkHangups(p))
		for _, c := range p.commands {
			summary.written++
			if a.isLost(c) {
				summary.lost++
			} else if a.arrivals[c.id]-c.at > traffic.InFlight {
				summary.delayed++
			}
		}
	}

	if err := errors.Join(violations...); err != nil {
		t.Errorf("%v:\n%v\ntimeline:\n%sevents:\n%s", a.route, err, a.trial.timeline(a.route), a.eventList())
	}
}

func (a *routeAudit) eventList() string {
	var text strings.Builder
	for _, e := range a.events {
		fmt.Fprintf(&text, "%8.3fs  %s: %s (%d times)\n", a.timeOf(e).Seconds(), e.Host, e.Text, max(e.Times, 1))
	}
	return text.String()
}

// timeOf returns roughly when an event last occurred.
func (a *routeAudit) timeOf(e client.Event) time.Duration {
	return a.trial.now() - time.Duration(e.Ago)
}

func (a *routeAudit) isLost(c writtenCommand) bool {
	_, hasArrived := a.arrivals[c.id]
	return !hasArrived && !c.hasFailed && c.at <= a.ended
}

// checkDevice checks that the device received its commands in order.
func (a *routeAudit) checkDevice() error {
	var ids []commandID
	for _, c := range a.route.device.commands() {
		ids = append(ids, c.id)
	}
	return a.checkOrder("the device", ids)
}

// checkOrder checks that a receiver got only this route's commands, each at most once and in order.
func (a *routeAudit) checkOrder(receiver string, received []commandID) error {
	latest := map[string]commandID{} // by program
	for _, id := range received {
		if id.device != a.route.name {
			return fmt.Errorf("WRONG DEVICE: %s received %v, want only data of %s", receiver, id, a.route.name)
		}
		previous, hasPrevious := latest[id.program]
		if hasPrevious && id.number <= previous.number {
			return fmt.Errorf("OUT OF ORDER: %s received %v after %v, want rising numbers", receiver, id, previous)
		}
		latest[id.program] = id
	}
	return nil
}

// checkLossesAreCounted checks that the reported gaps are at least as large as the lost commands.
func (a *routeAudit) checkLossesAreCounted() error {
	counted, hasUnknownGap := a.reportedLoss()

	var lost []commandID
	var lostBytes uint64
	for _, p := range a.route.programs {
		for _, c := range p.commands {
			if a.isLost(c) && a.isCountable(c, hasUnknownGap) {
				lost = append(lost, c.id)
				lostBytes += uint64(len(c.id.String()))
			}
		}
	}

	for _, c := range a.route.device.commands() {
		counted += uint64(len(c.stray)) // the part of a torn command that was not lost
	}
	if counted < lostBytes {
		return fmt.Errorf("UNCOUNTED: the gaps have %d bytes, want at least %d for the lost commands %v", counted, lostBytes, lost)
	}
	return nil
}

// isCountable reports whether a lost command must be part of a gap of known size.
func (a *routeAudit) isCountable(c writtenCommand, hasUnknownGap bool) bool {
	later := a.trial.faults.endingAfter(c.at - resumeTime)
	switch {
	case c.opening.wasHungUp && c.opening.closed-c.at < hangupRace:
		return false // the agent may have closed the port before the write
	case a.route.kind == routeConsole:
		return !c.opening.hasFailed // the exit code reports the loss
	case a.route.kind.isSocket() && later.has(deskCrash):
		return false // no record of a connection survives a crash
	default:
		return !hasUnknownGap || !later.has(devicesOut, shedRestart, shedCrash, deskCrash)
	}
}

var runLossPattern = regexp.MustCompile(`up to (\d+) bytes for the device were lost`)

// reportedLoss adds up the gaps towards the device that a user can see: in the events, in a Go port's Losses, or in
// the output of run. These may report the same gap, so only the largest sum counts.
func (a *routeAudit) reportedLoss() (bytes uint64, hasUnknownGap bool) {
	byHost := map[string]uint64{}
	for _, e := range a.events {
		if e.Kind == client.EventGap && e.Direction != "from_device" {
			byHost[e.Host] += e.Count
			hasUnknownGap = hasUnknownGap || e.Count == 0
		}
	}

	var byPort uint64
	for _, opening := range a.route.programs[0].openings {
		byPort += opening.losses.ToDevice
		hasUnknownGap = hasUnknownGap || opening.losses.Unknown
	}
	if a.route.kind == routeRun {
		for _, match := range runLossPattern.FindAllStringSubmatch(a.route.run.Output(), -1) {
			n, _ := strconv.ParseUint(match[1], 10, 64)
			byPort += n
		}
	}
	return max(byHost["desk"], byHost["shed"], byPort), hasUnknownGap
}

// isCalm reports whether a time was well before the first outage, or after the recovery.
func (a *routeAudit) isCalm(at time.Duration) bool {
	return at < a.trial.faults.outages()[0].began-traffic.InFlight || at > a.recovered
}

// mayExceedHold reports whether the outages together may have outlasted the hold time.
func (a *routeAudit) mayExceedHold() bool {
	return a.trial.faults.longestOutage() > a.route.hold
}

// checkHangups checks that a port was hung up only for a reason that the manual gives.
func (a *routeAudit) checkHangups(p *trialProgram) error {
	for _, opening := range p.openings {
		if opening.wasHungUp && !a.mayBeHungUp(opening) {
			return fmt.Errorf("HUNG UP: program %s lost its port at %v, want it to stay open", p.name, opening.closed)
		}
	}
	return nil
}

func (a *routeAudit) mayBeHungUp(opening *portOpening) bool {
	faults := a.trial.faults
	switch {
	case a.isCalm(opening.closed):
		return false
	case a.route.kind == routeConsole: // with piped input, it does not wait for its device
		return true
	case a.route.kind.isSocket() && faults.has(deskRestart, deskCrash):
		return true
	case a.route.hangup == client.HangupNever:
		return false
	case a.route.hangup == client.HangupReplug && faults.mayLookLikePowerLoss():
		return true
	default:
		// A program that starts during an outage gets the rule's hold time only from an attachment that has used the device.
		return a.mayExceedHold() || !a.isCalm(opening.opened)
	}
}
