package agent_test

import (
	"cmp"
	"context"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// These tests check a guarantee: if data cannot flow for reportWithin, the status reports exactly one problem, with
// the cause and a next step. The problem must clear within clearWithin after data can flow again.
const (
	reportWithin = 20 * time.Second
	clearWithin  = 5 * time.Second
	// echoSlack allows for the program's write interval plus one relayed round trip.
	echoSlack = 300 * time.Millisecond
)

// faultCase is a fault that prevents the program from using its device.
type faultCase struct {
	name   string
	inject func(f *faultFixture) (heal func())
	cause  string // pattern for the problem on the consumer
	atShed string // optional pattern for the problem on the owner
	// code is the expected problem code on the consumer.
	code problem.Code
	// in is the set of network types in which the fault can occur. Zero means all.
	in networkKind
	// style, if set, is the only kind of program that the fault affects.
	style *programStyle
	// needsWrites is set if recovery can be detected only by writing to the device.
	needsWrites bool
}

const (
	unreachable = `^host shed: (no response|offline)`
	noRelay     = `^host shed: it is on.*cloud does not relay`
	narrowPath  = `large datagrams (to|from) host shed get lost`
)

// badLink returns a fault that degrades shed's uplink, separately for each direction.
func badLink(out, in meshtest.Link, writeSize int64) func(*faultFixture) func() {
	return func(f *faultFixture) func() {
		shed, other := f.uplink()
		out.Delay, in.Delay = healthyLink.Delay, healthyLink.Delay
		f.net.SetDirection(shed, other, out)
		f.net.SetDirection(other, shed, in)
		before := f.app.size.Swap(writeSize)
		return func() { f.net.SetLink(shed, other, healthyLink); f.app.size.Store(before) }
	}
}

func badStick(plugged bool, openErr error) func(*faultFixture) func() {
	return func(f *faultFixture) func() {
		f.stick.set(plugged, openErr)
		return func() { f.stick.set(true, nil) }
	}
}

func badRule(change func(*configs.Rule)) func(*faultFixture) func() {
	return func(f *faultFixture) func() {
		f.restartShed(change)
		return func() { f.restartShed(nil) }
	}
}

func withoutRelay(f *faultFixture) func() {
	f.restartCloud(func(c *configs.Config) { c.Mesh.Relay = "off" })
	return func() { f.restartCloud(nil) }
}

// impatient is a program that times out before an owner with busy set to "wait" responds.
var impatient = programStyle{name: "impatient program", options: use.Options{Kind: "pty"}, patience: 1500 * time.Millisecond}

func (f faultCase) happensIn(network networkKind) bool { return cmp.Or(f.in, anyNetwork)&network != 0 }

var faultCases = []faultCase{
	{name: "link cut", code: problem.NodeOffline, in: withUDP, inject: badLink(meshtest.Link{Loss: 1}, meshtest.Link{Loss: 1}, 8), cause: unreachable},
	{name: "nothing leaves the shed", code: problem.NodeOffline, in: withUDP, inject: badLink(meshtest.Link{Loss: 1}, meshtest.Link{}, 8), cause: unreachable},
	{name: "nothing reaches the shed", code: problem.NodeOffline, in: withUDP, inject: badLink(meshtest.Link{}, meshtest.Link{Loss: 1}, 8), cause: unreachable},
	{name: "narrow path", code: problem.PathNarrow, in: withUDP, inject: badLink(meshtest.Link{MTU: 600}, meshtest.Link{MTU: 600}, 3000), cause: narrowPath},
	{name: "narrow path from the shed", code: problem.PathNarrow, in: withUDP, inject: badLink(meshtest.Link{MTU: 600}, meshtest.Link{}, 3000), cause: narrowPath},
	{name: "narrow path to the shed", code: problem.PathNarrow, in: withUDP, inject: badLink(meshtest.Link{}, meshtest.Link{MTU: 600}, 3000), cause: narrowPath},
	{name: "too narrow for a relay", code: problem.PathNarrow, inject: badLink(meshtest.Link{MTU: 750}, meshtest.Link{MTU: 750}, 3000), cause: narrowPath, in: withRelay},
	{name: "shed crashes", code: problem.NodeOffline, in: withUDP, cause: unreachable, inject: func(f *faultFixture) func() {
		f.shed.crash()
		return func() { f.start(f.shed) }
	}},
	{name: "shed's agent stops", code: problem.NodeOffline, in: withUDP, cause: unreachable, inject: func(f *faultFixture) func() {
		f.shed.stop()
		return func() { f.start(f.shed) }
	}},
	{name: "relay crashes", code: problem.NodeOffline, cause: `^host cloud: (no response|offline).*host shed`, in: withRelay, inject: func(f *faultFixture) func() {
		f.cloud.crash()
		return func() { f.start(f.cloud) }
	}},
	{name: "unplugged", code: problem.DeviceUnplugged, inject: badStick(false, nil), cause: `unplugged from host shed`, atShed: `device lock: unplugged`},
	{name: "loose contact, then unplugged", code: problem.DeviceUnplugged, cause: `unplugged from host shed`, atShed: `device lock: unplugged`, inject: func(f *faultFixture) func() {
		for range 40 {
			f.stick.set(false, nil)
			time.Sleep(50 * time.Millisecond)
			f.stick.set(true, nil)
			time.Sleep(50 * time.Millisecond)
		}
		return badStick(false, nil)(f)
	}},
	{name: "no permission", code: problem.DeviceUnusable, inject: badStick(true, errNoPermission), cause: `permission denied`, atShed: `device lock: .*permission denied`},
	{name: "gpsd has the port", code: problem.DeviceOccupied, inject: badStick(true, occupiedError{}), cause: `in use by gpsd`},
	{name: "stick takes no bytes", code: problem.DeviceStuck, cause: `is not accepting`, needsWrites: true, inject: func(f *faultFixture) func() {
		f.stick.stopped.Store(true)
		return func() { f.stick.stopped.Store(false) }
	}},
	{name: "stick hangs", code: problem.DeviceSilent, cause: `device lock: silent: .*the network to shed is fine`, atShed: `device lock: silent: it has not responded to`, needsWrites: true, inject: func(f *faultFixture) func() {
		f.stick.hung.Store(true)
		return func() { f.stick.hung.Store(false) }
	}},
	{name: "another program takes it", code: problem.DeviceBusy, cause: `another program is using the device: it is (held|taken) by shed`, inject: func(f *faultFixture) func() {
		return f.run(f.shed, 1001, programStyles[3], session.TakeForce).stop
	}},
	{name: "not allowed", code: problem.DeviceRefused, inject: badRule(func(r *configs.Rule) { r.Allow = []string{identity.NodeID{1}.String()} }), cause: `may not be opened by host`},
	{name: "renamed", code: problem.DeviceNotFound, inject: badRule(func(r *configs.Rule) { r.Name = "door" }), cause: `"lock" on host shed was renamed to "door"`},
	{name: "rule with a typo", code: problem.DeviceNotFound, inject: badRule(func(r *configs.Rule) { r.Match.VID = "0685" }), cause: `no device named "lock"`, atShed: `no serial port matches`},
	{name: "registry refuses it", code: problem.DeviceNotFound, inject: badRule(func(r *configs.Rule) { r.Kind = strings.Repeat("k", 40) }), cause: `no device named "lock"`, atShed: `kind has 40 bytes`},
	{name: "relay's agent stops", code: problem.NodeOffline, cause: `^host cloud: (no response|offline).*host shed`, in: withRelay, inject: func(f *faultFixture) func() {
		f.cloud.stop()
		return func() { f.start(f.cloud) }
	}},
	{name: "no relay", code: problem.PathMissing, cause: noRelay, in: throughRelay, inject: withoutRelay},
	{name: "symmetric NATs and no relay", code: problem.PathMissing, cause: noRelay, in: behindNATs, inject: withoutRelay},
	{name: "shed crashes, and its clock is wrong then", code: problem.NodeOffline, cause: unreachable, in: withUDP, inject: func(f *faultFixture) func() {
		f.shed.crash()
		f.stepClock(f.desk)
		return func() { f.stepClock(f.shed); f.start(f.shed) }
	}},
	{name: "queued behind another program", code: problem.DeviceBusy, cause: `another program is using the device: it is (held|taken) by shed`, style: &impatient, inject: func(f *faultFixture) func() {
		f.restartShed(func(r *configs.Rule) { r.Busy = "wait" })
		other := f.run(f.shed, 1001, programStyles[0], session.TakeForce)
		return func() { other.stop(); f.restartShed(nil) }
	}},
	{name: "proxy is down", code: problem.JoinWebSocket, cause: `^WebSocket ws://shed.test/serialspan: .*refused.*host shed`, in: throughWebSocket, inject: func(f *faultFixture) func() {
		f.proxy.setDown(true)
		return func() { f.proxy.setDown(false) }
	}},
	{name: "shed crashes behind its proxy", code: problem.JoinWebSocket, cause: `^WebSocket ws://shed.test/serialspan: .*host shed`, in: throughWebSocket, inject: func(f *faultFixture) func() {
		f.shed.crash()
		return func() { f.start(f.shed) }
	}},
}

// TestStatusTellsTheTruth injects random sequences of faults, and checks the status during and after each. The
// seed selects the first fault, so that a full run of the seeds covers every fault.
func TestStatusTellsTheTruth(t *testing.T) {
	const faultsInHistory = 2
	for seed := range seeds.Few(t, len(faultCases)) {
		if !scope.HasCase(t, seed%4 == 1) {
			continue
		}
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			fault := faultCases[seed%uint64(len(faultCases))]
			networks := []networkKind{direct, direct, direct, direct, throughRelay, behindNATs, throughWebSocket}
			networks = slices.DeleteFunc(networks, func(n networkKind) bool { return !fault.happensIn(n) })
			network := networks[random.IntN(len(networks))]
			t.Logf("seed %d, network %d", seed, network)

			f := newFaultFixtureOf(t, seed, random, network)
			for range faultsInHistory {
				f.play(fault)
				for fault = faultCases[random.IntN(len(faultCases))]; !fault.happensIn(network); {
					fault = faultCases[random.IntN(len(faultCases))]
				}
			}
		})
	}
}

func TestStatusTellsTheTruthAtFullSize(t *testing.T) { TestStatusTellsTheTruth(t) }

// play starts a program, injects a fault for a random duration, and checks the status throughout. In about a third
// of the runs, the program exits before the fault ends.
func (f *faultFixture) play(fault faultCase) {
	t := f.t
	f.app = f.run(f.desk, 1000, *cmp.Or(fault.style, &programStyles[f.random.IntN(len(programStyles))]), session.TakeNormal)
	defer f.app.stop()
	lasts, givesUp := reportWithin+time.Duration(2+f.random.IntN(25))*time.Second, f.random.IntN(3) == 0 && !fault.needsWrites
	givesUp = givesUp && f.app.options.Claim == "" // the owner would hold a pod's claim for minutes
	t.Logf("%s, for %v; %s; relayed %v, gives up %v", fault.name, lasts, f.app.name, f.cloud != nil, givesUp)

	if f.random.IntN(3) == 0 { // a clock step must not be reported as a problem
		f.stepClock([]*node{f.desk, f.shed}[f.random.IntN(2)])
	}
	time.Sleep(time.Second + time.Duration(f.random.IntN(2000))*time.Millisecond)
	f.until("bytes before the fault", func() bool { return f.app.silence() < echoSlack })
	f.wantNothing("before the fault")

	heal, began := fault.inject(f), time.Now()
	for time.Since(began) < lasts {
		time.Sleep(time.Second)
		silence, broken := f.app.silence(), time.Since(began)
		status := f.wantAtMostOne(f.desk)
		here := status.Problems
		if silence >= reportWithin+echoSlack {
			f.wantCause("desk", here, fault.cause, silence)
			if status.ProblemDetails[0].Code != fault.code {
				t.Fatalf("after %v the desk says %s, want %s", silence, describe(status), fault.code)
			}
		} else if f.app.silence() < reportWithin-clearWithin && slices.ContainsFunc(here, func(p string) bool { return strings.Contains(p, "has waited") }) {
			t.Fatalf("a wait is reported too early, after %v without data: %q", f.app.silence(), here)
		}
		if fault.atShed != "" && broken >= reportWithin+echoSlack {
			f.wantCause("shed", f.wantAtMostOne(f.shed).Problems, fault.atShed, broken)
		}
	}

	if givesUp {
		f.app.stop()
		heal()
		f.until("the shed to answer", func() bool {
			ctx, cancel := context.WithTimeout(context.Background(), time.Second)
			defer cancel()
			_, err := f.desk.Ping(ctx, "shed")
			return err == nil
		})
	} else {
		heal()
		time.Sleep(echoSlack)
		f.until("bytes after the fault", func() bool { return f.app.silence() < echoSlack })
	}

	time.Sleep(clearWithin)
	f.wantNothing("after the fault")
}

func (f *faultFixture) until(what string, is func() bool) {
	f.t.Helper()
	for began := time.Now(); !is(); time.Sleep(50 * time.Millisecond) {
		if time.Since(began) > 3*time.Minute {
			f.t.Fatalf("timed out waiting for %s; desk reports %q", what, problems(f.desk))
		}
	}
}

func (f *faultFixture) wantNothing(when string) {
	f.t.Helper()
	for _, n := range []*node{f.desk, f.shed} {
		if all := problems(n); len(all) > 0 {
			f.t.Fatalf("%s, %s reports %q; want no problems", when, n.name, all)
		}
	}
}

func (f *faultFixture) wantAtMostOne(n *node) client.Status {
	f.t.Helper()
	s := statusOf(n)
	if len(s.Problems) > 1 {
		f.t.Fatalf("%s reports %s, want at most one problem for one fault", n.name, describe(s))
	}
	return s
}

// wantCause checks that one of the problems matches cause, and that every problem includes a next step.
func (f *faultFixture) wantCause(node string, all []string, cause string, after time.Duration) {
	f.t.Helper()
	if !slices.ContainsFunc(all, regexp.MustCompile(cause).MatchString) {
		f.t.Fatalf("after %v the %s says %q, want %s", after, node, all, cause)
	}
	for _, p := range all {
		if !strings.Contains(p, "; ") {
			f.t.Fatalf("the %s names no next step: %q", node, p)
		}
	}
}
