package guarantees

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// faultKind is something that goes wrong in TestGuarantees.
type faultKind string

const (
	networkCut    faultKind = "the network drops all packets"
	devicesOut    faultKind = "the devices are unplugged"
	shedRestart   faultKind = "the devices' agent is stopped"
	shedCrash     faultKind = "the devices' agent is killed"
	shedPause     faultKind = "the devices' agent is paused"
	deskRestart   faultKind = "the programs' agent is stopped"
	deskCrash     faultKind = "the programs' agent is killed"
	deskPause     faultKind = "the programs' agent is paused"
	keeperRestart faultKind = "the keeper is killed"
)

// target returns what the fault affects. Faults overlap only if their targets differ. The keeper counts as its
// agent, because nothing keeps a PTY open while both are down.
func (k faultKind) target() string {
	switch k {
	case networkCut:
		return "network"
	case devicesOut:
		return "devices"
	case shedRestart, shedCrash, shedPause:
		return "shed"
	default:
		return "desk"
	}
}

// trialFault is one fault of a trial.
type trialFault struct {
	kind        faultKind
	from, until time.Duration // planned start and end, relative to the start of playFaults

	// The actual times. An agent takes a while to stop, so a fault takes effect between began and inEffect.
	began, inEffect, ended time.Duration
}

type trialFaults []*trialFault

// keeperReconnect is the time that an agent gets to hand its PTYs to a new keeper.
const keeperReconnect = 5 * time.Second

// planFaults returns a few short or long faults that start within seconds of each other.
func planFaults(random *rand.Rand) (faults trialFaults) {
	freeAt := map[string]time.Duration{} // by target
	add := func(kind faultKind, length, rest time.Duration) {
		from := max(pickDuration(random, 2*time.Second, 10*time.Second), freeAt[kind.target()])
		faults = append(faults, &trialFault{kind: kind, from: from, until: from + length})
		freeAt[kind.target()] = from + length + rest
	}

	for range pickOne(random, 1, 2, 2, 3, 4) {
		kind := pickOne(random, networkCut, networkCut, networkCut, devicesOut, devicesOut,
			shedRestart, shedRestart, shedCrash, shedPause, deskRestart, deskRestart, deskCrash, deskPause)

		needsKeeper := kind == deskRestart || kind == deskCrash
		if needsKeeper && random.IntN(3) == 0 {
			add(keeperRestart, time.Second, keeperReconnect)
		}

		longest := pickOne(random, time.Second, 6*time.Second, 12*time.Second, 24*time.Second)
		add(kind, pickDuration(random, longest/3, longest), pickDuration(random, 100*time.Millisecond, 3*time.Second))
	}
	slices.SortStableFunc(faults, func(a, b *trialFault) int { return cmp.Compare(a.from, b.from) })
	return faults
}

// playShortPauses lets each agent be late for a tick, as on a busy host. It returns when each program has written again.
func (tr *trial) playShortPauses() {
	for _, agent := range []*lab.Agent{tr.shed, tr.desk} {
		const lead = 20 * time.Millisecond
		tick := time.Now().Add(time.Second).Truncate(time.Second)
		lab.Pass(tr.t, time.Until(tick)-lead)

		resume := agent.Stall()
		lab.Pass(tr.t, pickDuration(tr.random, lead, 400*time.Millisecond))
		resume()
	}

	lab.Pass(tr.t, longestIdle)
	tr.calmUntil = tr.now()
}

// playFaults begins and ends each fault as planned. If a step takes long, it delays the later ones.
func (tr *trial) playFaults() {
	type step struct {
		at time.Duration
		do func()
	}
	var steps []step
	for _, f := range tr.faults {
		var repair func()
		begin := func() {
			f.began = tr.now()
			repair = tr.cause(f.kind)
			f.inEffect = tr.now()
		}
		end := func() {
			tr.checkStatusShows(f)
			repair()
			f.ended = tr.now()
		}
		steps = append(steps, step{f.from, begin}, step{f.until, end})
	}
	slices.SortStableFunc(steps, func(a, b step) int { return cmp.Compare(a.at, b.at) })

	var previous time.Duration
	for _, s := range steps {
		lab.Pass(tr.t, s.at-previous)
		s.do()
		previous = s.at
	}
}

// cause begins a fault, and returns the function that ends it.
func (tr *trial) cause(kind faultKind) (repair func()) {
	agent := tr.desk
	if kind.target() == "shed" {
		agent = tr.shed
	}
	startAgent := func() {
		agent.Start()
		agent.WaitControl()
	}

	switch kind {
	case networkCut:
		return tr.network.Cut(tr.t, tr.shed.Host(), lab.Drop)
	case devicesOut:
		for _, r := range tr.routes {
			if !r.isGateway {
				r.device.unplug()
			}
		}
		return func() {
			// Plug in random order, so that a device may get another device's previous tty number.
			for _, i := range tr.random.Perm(len(tr.routes)) {
				if r := tr.routes[i]; !r.isGateway {
					r.device.plug()
				}
			}
		}
	case shedRestart, deskRestart:
		agent.Stop()
		return startAgent
	case shedCrash, deskCrash:
		agent.Kill()
		return startAgent
	case shedPause, deskPause:
		return agent.Stall()
	default:
		tr.stopKeeper()
		return tr.startKeeper
	}
}

// checkStatusShows checks that status on the programs' host reports a problem at the end of a long fault.
func (tr *trial) checkStatusShows(f *trialFault) {
	const longestDetection = 15 * time.Second
	lasted := tr.now() - f.inEffect
	if lasted < longestDetection || tr.faults.has(deskRestart, deskCrash, deskPause) {
		return
	}

	status, err := tr.desk.Client().Status(tr.t.Context())
	if err != nil || len(status.Problems) == 0 {
		tr.t.Errorf("%s for %v: status on desk reports no problem (error: %v), want one", f.kind, lasted, err)
	}
}

// has reports whether there is a fault of one of these kinds.
func (faults trialFaults) has(kinds ...faultKind) bool {
	return slices.ContainsFunc(faults, func(f *trialFault) bool { return slices.Contains(kinds, f.kind) })
}

// outages returns the faults that interrupt data.
func (faults trialFaults) outages() trialFaults {
	return slices.DeleteFunc(slices.Clone(faults), func(f *trialFault) bool { return f.kind == keeperRestart })
}

// endingAfter returns the faults that were not over at the given time.
func (faults trialFaults) endingAfter(at time.Duration) trialFaults {
	return slices.DeleteFunc(slices.Clone(faults), func(f *trialFault) bool { return f.ended < at })
}

// end returns when the last fault ended.
func (faults trialFaults) end() (last time.Duration) {
	for _, f := range faults {
		last = max(last, f.ended)
	}
	return last
}

// during returns the faults that were in progress at any moment between two times.
func (faults trialFaults) during(from, until time.Duration) trialFaults {
	return slices.DeleteFunc(faults.endingAfter(from), func(f *trialFault) bool { return f.began > until })
}

// longestInterruption returns how long data may have been interrupted without a break.
func (faults trialFaults) longestInterruption() (longest time.Duration) {
	var began, resumed time.Duration
	for _, f := range faults.outages() {
		if f.began > resumed {
			began = f.began
		}
		resumed = max(resumed, f.ended+resumeTime)
		longest = max(longest, resumed-began)
	}
	return longest
}

// longestOutage returns how long data may have been interrupted.
func (faults trialFaults) longestOutage() time.Duration {
	outages := faults.outages()
	return outages.end() + resumeTime - outages[0].began
}

// mayLookLikePowerLoss reports whether "hangup: replug" may hang up (docs/zigbee.md, "When the stick loses power").
func (faults trialFaults) mayLookLikePowerLoss() bool {
	isSlowRestart := faults.has(shedRestart) && faults.longestOutage() >= 10*time.Second
	return isSlowRestart || faults.has(devicesOut, shedCrash)
}

func (faults trialFaults) String() string {
	var lines []string
	for _, f := range faults {
		lines = append(lines, fmt.Sprintf("%8.3fs to %7.3fs  %s", f.began.Seconds(), f.ended.Seconds(), f.kind))
	}
	return strings.Join(lines, "\n")
}
