package agent_test

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// meteredFixture is a faultFixture in which shed has a metered link and needs the relay. It adds a fourth host, attic.
type meteredFixture struct {
	*faultFixture
	attic  *node
	budget configs.Budget // shed's mesh.metered_budget
}

func newMeteredFixture(t *testing.T, rule func(*configs.Rule)) *meteredFixture {
	f := &meteredFixture{faultFixture: newFaultFixtureOf(t, seeds.One(t), rand.New(rand.NewPCG(1, 0)), behindNATs)}
	change := f.shed.change
	f.shed.change = func(c *configs.Config) {
		change(c)
		c.Mesh.Metered, c.Mesh.MeteredBudget = true, f.budget
	}
	f.restartShed(rule)
	f.attic = f.start(&node{name: "attic", join: f.desk.join, dir: t.TempDir(), addr: f.net.Addr(), nat: meshtest.NAT{Kind: meshtest.Symmetric}})
	f.net.WaitFor(time.Minute, "the lock at the attic", f.attic.resolves("lock"))
	time.Sleep(10 * time.Second)
	return f
}

// spends measures shed's traffic for the given duration, and returns it in MB per day.
func (f *meteredFixture) spends(during time.Duration) float64 {
	total := func() uint64 { t := f.shed.Status().Traffic; return t.Sent + t.Received }
	before := total()
	time.Sleep(during)
	return float64(total()-before) / 1e6 * 24 / during.Hours()
}

// repeat calls action in a loop, pausing between calls, until stop is called or the test ends.
func (f *meteredFixture) repeat(pause time.Duration, action func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			action(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	f.t.Cleanup(stop)
	return stop
}

// openPage polls a node as the web UI does while the device's page is open. This makes more requests than a watch
// or a metrics scrape.
func (f *meteredFixture) openPage(n *node) {
	f.repeat(10*time.Second, func(ctx context.Context) {
		n.FollowNodes(ctx)
		n.Reports(ctx)
		_, _ = n.FollowReport(ctx, "lock")
	})
}

func (f *meteredFixture) mustUse(n *node) *client.Port {
	f.t.Helper()
	port, err := n.use(context.Background(), "lock")
	if err != nil {
		f.t.Fatal(err)
	}
	return port
}

func nodeAt(n *node, name string) client.Node {
	all := n.Nodes()
	return all[slices.IndexFunc(all, func(m client.Node) bool { return m.Name == name })]
}

// onlyDesk reloads shed's configuration with a rule that allows only desk.
func (f *meteredFixture) onlyDesk() {
	f.rule = func(r *configs.Rule) { r.Allow = []string{f.desk.Status().ID.String()} }
	f.shed.ReloadNow()
}

// tryAgain starts a program that keeps trying to open the device. It returns once the program's own agent has
// begun to answer from its cache of refusals.
func (f *meteredFixture) tryAgain(at *node, code problem.Code) *testProgram {
	p := f.run(at, 1000, programStyles[0], session.TakeNormal)
	time.Sleep(90 * time.Second)
	onlyProblem(f.t, at, code)
	return p
}

func TestRefusalOfMeteredHostEndsWithItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, nil)
		flows := func(p *testProgram, after string) {
			t.Helper()
			// The program pauses for up to 7 s after a refusal.
			wait.InVirtualTime(t, 20*time.Second, "bytes after "+after, func() bool { return p.silence() < time.Second })
			p.stop()
		}

		f.onlyDesk()
		refused := f.tryAgain(f.attic, problem.DeviceRefused)
		if spent := f.spends(2 * time.Minute); spent > 50 {
			t.Errorf("with a refused program, shed uses %.1f MB a day; want at most 50", spent)
		} else {
			t.Logf("%.1f MB a day", spent)
		}
		f.rule = func(r *configs.Rule) { r.Busy = "refuse" }
		f.shed.ReloadNow()
		flows(refused, "a change of allow")

		time.Sleep(5 * time.Second)
		holder := f.mustUse(f.desk)
		busy := f.tryAgain(f.attic, problem.DeviceBusy)
		holder.Close()
		flows(busy, "the holder has closed")

		time.Sleep(5 * time.Second)
		f.mustUse(f.desk)
		f.tryAgain(f.attic, problem.DeviceBusy)
		flows(f.run(f.attic, 1000, programStyles[0], session.TakeForce), "--take")
	})
}

func TestQueueOfMeteredHostKeepsItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, func(r *configs.Rule) { r.Busy = "wait" })
		holder := f.mustUse(f.desk)
		first := f.attic.waitForDevice(t, "lock")
		time.Sleep(100 * time.Second)
		second := f.cloud.waitForDevice(t, "lock")
		time.Sleep(2 * time.Second)
		holder.Close()
		f.net.WaitFor(20*time.Second, "a session", func() bool { return first.HasSession() || second.HasSession() })
		if second.HasSession() {
			t.Error("the second program in the queue got the device first")
		}
	})
}

func TestStatusOfMeteredHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, nil)
		f.mustUse(f.desk)
		wait.InVirtualTime(t, time.Minute, "the attic to see the lock in use", func() bool { return f.attic.Devices()[0].State == client.DeviceInUse })
		f.net.WaitFor(time.Minute, "a connection to the shed", func() bool { _, err := f.attic.Ping(t.Context(), "shed"); return err == nil })

		f.openPage(f.attic)
		time.Sleep(time.Minute + 5*time.Second)
		// A page that queried the owner on every refresh would cost twice this limit. The Idle benchmark measures
		// the steady-state traffic.
		if spent := f.spends(2 * time.Minute); spent > 25 {
			t.Errorf("with an open page, shed uses %.1f MB a day; want at most 25", spent)
		} else {
			t.Logf("%.1f MB a day", spent)
		}

		if r, err := f.attic.FollowReport(t.Context(), "lock"); err != nil || r.Age == nil {
			t.Errorf("FollowReport returned %+v, %v; want a report with an age", r, err)
		} else if time.Duration(*r.Age) != 3*time.Minute || len(r.Sessions) != 1 {
			t.Errorf("the cached report is %v old and has %d sessions, want 3m and 1", time.Duration(*r.Age), len(r.Sessions))
		}
		if r, err := f.attic.Report(t.Context(), "lock"); err != nil || r.Age == nil || *r.Age != 0 {
			t.Errorf("Report on attic returned %+v, %v; want a report of age 0", r, err)
		}
		if r, err := f.shed.Report(t.Context(), "lock"); err != nil || r.Age != nil {
			t.Errorf("Report on shed returned %+v, %v; want a report without an age", r, err)
		}
		if !nodeAt(f.attic, "shed").Metered || nodeAt(f.attic, "desk").Metered {
			t.Errorf("attic lists %+v, want shed marked as metered but not desk", f.attic.Nodes())
		}
		if !nodeAt(f.shed, "desk").Metered || nodeAt(f.shed, "shed").Metered {
			t.Errorf("shed lists %+v, want desk marked as metered but not shed itself", f.shed.Nodes())
		}

		// An explicit status request detects the crash immediately. Background polling must not mark the host as
		// online again.
		stop := f.repeat(time.Second, f.cloud.FollowNodes)
		f.shed.crash()
		time.Sleep(2 * time.Second)
		f.cloud.AskNodes(t.Context())
		for range 20 {
			if n := nodeAt(f.cloud, "shed"); n.State == client.NodeAlive {
				t.Fatalf("cloud lists the crashed host as online: %+v", n)
			}
			time.Sleep(time.Second)
		}
		stop()

		for began := time.Now(); nodeAt(f.attic, "shed").State == client.NodeAlive; time.Sleep(time.Second) {
			if time.Since(began) > 5*time.Minute {
				t.Fatal("the page does not show that the shed is off")
			}
		}
	})
}

func TestMeteredBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, nil)
		setBudget := func(b configs.Budget) {
			f.budget = b
			f.shed.ReloadNow()
		}
		setBudget(600e3)
		if s := statusOf(f.shed); len(s.Problems) > 0 || s.Traffic.PerDay < 600e3 {
			t.Errorf("with an extrapolated %d bytes a day, shed reports %s; want at least 600 kB and no problems", s.Traffic.PerDay, describe(s))
		}

		for range 4 { // each transfers 64 kB in both directions
			f.desk.roundTrip(t, "lock")
		}
		onlyProblem(t, f.shed, problem.AgentOverBudget, "mesh.metered_budget", "its budget is 0.6 MB")
		if setBudget(10e6); len(problems(f.shed)) > 0 {
			t.Errorf("with a larger budget, shed reports %q; want no problems", problems(f.shed))
		}
	})
}
