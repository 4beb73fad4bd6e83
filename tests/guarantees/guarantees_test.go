package guarantees

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/tests/internal/daemons"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestGuarantees is a black-box test of the guarantees in docs/outages.md and docs/locks.md, with real agents and a keeper.
//
//	programs ─ each kind of port ─ agent "desk" and its keeper ═══ agent "shed" ─ devices that echo
//
// Each seed is one trial of about a minute. Programs write numbered commands and note when, some of them seconds apart.
// First each agent is paused briefly, which must do no harm. Then a few random faults overlap. Afterwards:
//
//   - data flows again without help, and status agrees;
//   - no command or response was duplicated, reordered or delivered to the wrong place;
//   - no command arrived later than max_stale allows, measured from the program's write;
//   - every lost command is counted, and none was lost that was certainly in time;
//   - no command arrived without its start, and a clean stop has torn none;
//   - uploads to slow devices are whole;
//   - no port was hung up without a reason.
//
// The seed determines the settings, the programs' habits and the faults, but not the exact timing.
func TestGuarantees(t *testing.T) {
	lab.NeedRoot(t)
	lab.NeedTools(t, "nft", "ser2net")
	binary := releases.ProgramUnderTest(t)

	trials := 2
	if seeds.IsFresh(t) {
		trials = 20
	}
	for seed := range seeds.Few(t, trials) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { runTrial(t, binary, seed) })
	}
}

// trial is one run of TestGuarantees with one seed.
type trial struct {
	t      *testing.T
	binary string
	random *rand.Rand // used only by the test's goroutine
	routes []*trialRoute
	faults trialFaults

	calmUploads []*trialUpload
	roughUpload *trialUpload
	roundTrip   time.Duration // 0 for a LAN, and otherwise that of a slow link

	network    *lab.Network
	shed, desk *lab.Agent
	dir        string // contains the keeper's socket and the device symlinks
	keeper     *exec.Cmd
	began      time.Time
	calmUntil  time.Duration // no command from before this time may be lost
}

// trialRoute is one device, with the port and the programs that use it.
type trialRoute struct {
	name      string // device name
	kind      routeKind
	maxStale  time.Duration // 0 means no limit
	style     writeStyle
	isGateway bool // the device is behind ser2net
	hold      time.Duration
	hangup    client.Hangup // empty for a kind that has no attachment

	where    string // the path or address that programs open
	device   *echoDevice
	programs []*trialProgram
	run      *lab.Process // the `serialspan run` process; only for routeRun
}

func (r *trialRoute) String() string {
	return fmt.Sprintf("%s (max_stale %v, hold %v, hangup %q, %s, gateway %v)", r.name, r.maxStale, r.hold, r.hangup, r.style, r.isGateway)
}

func runTrial(t *testing.T, binary string, seed uint64) {
	tr := &trial{t: t, binary: binary, random: rand.New(rand.NewPCG(seed, 0)), dir: t.TempDir(), began: time.Now()}
	tr.faults = planFaults(tr.random)
	tr.roundTrip = pickOne(tr.random, 0, 0, 100*time.Millisecond)
	tr.planRoutes()
	tr.planUploads()
	tr.startHosts()
	defer func() { t.Logf("round trip %v, faults:\n%s", tr.roundTrip, tr.faults) }()

	tr.runCalmUploads()
	stopPrograms := tr.startPrograms()
	defer stopPrograms()
	tr.awaitResponses("the first responses", wait.Limit)
	tr.playShortPauses()
	tr.roughUpload.start(0)
	tr.playFaults()

	tr.awaitRecovery()
	recovered := tr.now()
	lab.Pass(t, 2*time.Second)
	tr.awaitHealthyStatus()
	ended := tr.now()
	tr.awaitResponses("the last responses", recoveryLimit)
	stopPrograms()
	tr.checkRoughUpload()

	var summary trialSummary
	for _, r := range tr.routes {
		audit := routeAudit{trial: tr, route: r, recovered: recovered, ended: ended}
		audit.check(&summary)
	}
	t.Log(summary)
}

// now returns the time since the start of the trial. All recorded times are relative to that start.
func (tr *trial) now() time.Duration { return time.Since(tr.began).Round(time.Millisecond) }

func pickOne[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func pickDuration(random *rand.Rand, least, most time.Duration) time.Duration {
	return (least + time.Duration(random.Int64N(int64(most-least)))).Round(time.Millisecond)
}

// planRoutes creates three routes of each kind, one of them without max_stale. PTYs, the usual kind, get six.
func (tr *trial) planRoutes() {
	for _, kind := range []routeKind{routePTY, routePTY, routeTCP, routeRFC2217, routeUnix, routeShared, routeGo, routeRun, routeConsole} {
		for _, maxStale := range []time.Duration{0, time.Second, pickOne(tr.random, time.Second, 5*time.Second)} {
			r := &trialRoute{name: fmt.Sprint(kind, "-", len(tr.routes)), kind: kind, maxStale: maxStale}
			r.hold = pickOne(tr.random, 5*time.Second, 15*time.Second, 2*time.Minute)
			if kind.hasAttachment() {
				r.hangup = pickOne(tr.random, "outage", client.HangupReplug, client.HangupNever)
			}

			r.style = inOneWrite
			if kind != routeShared { // the pieces of two programs would mix
				r.style = pickOne(tr.random, inOneWrite, inPieces, afterAck)
			}
			r.isGateway = tr.random.IntN(8) == 0

			r.programs = []*trialProgram{newTrialProgram(tr, r, "a")}
			if kind == routeShared {
				r.programs = append(r.programs, newTrialProgram(tr, r, "b"))
			}
			tr.routes = append(tr.routes, r)
		}
	}
}

// startHosts starts the devices, the keeper and both agents, and creates the ports.
func (tr *trial) startHosts() {
	t := tr.t
	tr.network = lab.NewNetwork(t, "shed", "desk")
	if tr.roundTrip > 0 {
		tr.network.Throttle(t, tr.network.Host("shed"), tr.roundTrip, 200*time.Millisecond).SetRate(slowLinkRate)
	}
	secret := lab.NewSecretBy(t, tr.binary)

	var rules []lab.Settings
	for i, u := range append(tr.calmUploads, tr.roughUpload) {
		rules = append(rules, u.rule(2200+i))
	}
	for i, r := range tr.routes {
		r.device = newEchoDevice(tr, filepath.Join(tr.dir, r.name))
		rule := lab.Settings{"match": lab.Settings{"path": r.device.link}, "name": r.name, "line": "115200n81", "hold": r.hold.String()}
		if r.maxStale > 0 {
			rule["max_stale"] = r.maxStale.String()
		}
		if r.isGateway {
			delete(rule, "match")
			delete(rule, "line")
			rule["connect"] = tr.startGateway(r.device.tty.Path, 2300+i)
		}
		rules = append(rules, rule)
	}
	log := lab.Settings{"level": "info"}
	shedMesh, deskMesh := releases.MeshUnderTest(t)
	shedSettings := lab.Settings{"devices": lab.Settings{"rules": rules}, "mesh": shedMesh, "log": log}
	tr.shed = lab.StartAgentBy(t, releases.OwnerUnderTest(t), tr.network.Host("shed"), "shed", secret, shedSettings)

	tr.startKeeper()
	t.Cleanup(tr.stopKeeper)
	options := lab.AgentOptions{Program: tr.binary, Host: tr.network.Host("desk"), Env: []string{tr.keeperVariable()}}
	join := lab.Settings{"join": []string{tr.shed.Host().Addr.String()}}
	tr.desk = lab.StartAgentWith(t, options, "desk", secret, lab.Settings{"cluster": join, "mesh": deskMesh, "log": log})

	for i, r := range tr.routes {
		tr.desk.WaitDevice(r.name)
		r.createPort(t, tr.desk, 4000+i)
	}
}

// slowLinkRate is the rate of the slow link, in bit/s. The calm uploads then take twice as long as their budget.
const slowLinkRate = 1_500_000

// startGateway runs ser2net for a tty on the devices' host, and returns its address.
func (tr *trial) startGateway(tty string, port int) string {
	daemons.StartGateway(tr.t, tr.network.Host("shed"), fmt.Sprint("tcp,127.0.0.1,", port), tty, 0, "kickolduser: true")
	return fmt.Sprint("tcp://127.0.0.1:", port)
}

func (tr *trial) keeperVariable() string {
	return "SERIALSPAN_KEEPER=" + filepath.Join(tr.dir, "keeper")
}

func (tr *trial) startKeeper() {
	tr.keeper = exec.Command(tr.binary, "keep")
	tr.keeper.Env = append(tr.keeper.Environ(), tr.keeperVariable())
	if err := tr.keeper.Start(); err != nil {
		tr.t.Fatalf("start the keeper: %v", err)
	}
}

func (tr *trial) stopKeeper() {
	_ = tr.keeper.Process.Signal(unix.SIGKILL)
	_ = tr.keeper.Wait()
}

// startPrograms starts all programs. stop returns when they have closed their ports.
func (tr *trial) startPrograms() (stop func()) {
	ctx, cancel := context.WithCancel(tr.t.Context())
	var running sync.WaitGroup
	for _, r := range tr.routes {
		for _, p := range r.programs {
			running.Go(func() { p.run(ctx) })
		}
	}
	return func() {
		cancel()
		running.Wait()
	}
}

// recoveryLimit is how long after the last fault each program must get responses again.
const recoveryLimit = 30 * time.Second

// awaitRecovery waits until data flows on each route. Only a route whose device may be reserved gets extra time.
func (tr *trial) awaitRecovery() {
	since := tr.now()
	byDeadline := func(a, b *trialRoute) int { return cmp.Compare(tr.reservation(a), tr.reservation(b)) }
	for _, r := range slices.SortedFunc(slices.Values(tr.routes), byDeadline) {
		left := since + recoveryLimit + tr.reservation(r) - tr.now()
		wait.Within(tr.t, "data to flow again", left, func() error { return tr.checkResponses(r, since) })
	}
}

// reservation returns how long a device can stay reserved for a connection that has ended with its agent. A
// new client with "hangup: never" does not take the device after a long outage, so it waits for that time.
func (tr *trial) reservation(r *trialRoute) time.Duration {
	if !tr.faults.has(deskRestart, deskCrash) || tr.faults.longestOutage() < session.DefaultHold-resumeTime {
		return 0
	}

	if r.kind.isSocket() && r.hangup == client.HangupNever {
		return r.hold
	}
	return 0
}

// awaitResponses waits until each program has read the response to a command that it wrote after the call.
func (tr *trial) awaitResponses(what string, limit time.Duration) {
	since := tr.now()
	wait.Within(tr.t, what, limit, func() error {
		for _, r := range tr.routes {
			if err := tr.checkResponses(r, since); err != nil {
				return err
			}
		}
		return nil
	})
}

// checkResponses returns an error unless each program of r has a response to a command from after since.
func (tr *trial) checkResponses(r *trialRoute, since time.Duration) error {
	for _, p := range r.programs {
		if !p.hasResponseSince(since) {
			return fmt.Errorf("%v: program %s has had no response since %v\n%s", r, p.name, since, tr.timeline(r))
		}
	}
	return nil
}

// awaitHealthyStatus waits until neither host reports a problem, and each port that is open is connected.
func (tr *trial) awaitHealthyStatus() {
	for _, agent := range []*lab.Agent{tr.shed, tr.desk} {
		wait.For(tr.t, "a status without problems on "+agent.Name, wait.Every(time.Second, func() error {
			status, err := agent.Client().Status(tr.t.Context())
			if err == nil && len(status.Problems) > 0 {
				return fmt.Errorf("data flows, but status reports %q", status.Problems)
			}
			return err
		}))
	}

	for _, r := range tr.routes {
		if r.kind.hasAttachment() && r.programs[0].habit == staysOpen {
			tr.desk.WaitAttachment(r.where, client.AttachmentConnected)
		}
	}
}

// timelineEntry is one line of a timeline.
type timelineEntry struct {
	at   time.Duration
	text string
}

// timeline returns the faults, what the route's programs did, and the fate of their commands, in order.
func (tr *trial) timeline(r *trialRoute) string {
	var entries []timelineEntry
	for _, f := range tr.faults {
		if f.ended > 0 {
			entries = append(entries, timelineEntry{f.began, "FAULT BEGINS: " + string(f.kind)}, timelineEntry{f.ended, "FAULT ENDS: " + string(f.kind)})
		}
	}
	for _, p := range r.programs {
		entries = append(entries, p.timeline(r.device.arrivals())...)
	}
	slices.SortStableFunc(entries, func(a, b timelineEntry) int { return cmp.Compare(a.at, b.at) })

	var text strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&text, "%8.3fs  %s\n", e.at.Seconds(), e.text)
	}
	return text.String()
}
