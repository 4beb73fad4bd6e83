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
	w := &meteredFixture{faultFixture: newFaultFixtureOf(t, seeds.One(t), rand.New(rand.NewPCG(1, 0)), behindNATs)}
	change := w.shed.change
	w.shed.change = func(c *configs.Config) {
		change(c)
		c.Mesh.Metered, c.Mesh.MeteredBudget = true, w.budget
	}
	w.restartShed(rule)
	w.attic = w.start(&node{name: "attic", join: w.desk.join, dir: t.TempDir(), addr: w.net.Addr(), nat: meshtest.NAT{Kind: meshtest.Symmetric}})
	w.net.WaitFor(time.Minute, "the lock at the attic", w.attic.resolves("lock"))
	time.Sleep(10 * time.Second)
	return w
}

// spends measures shed's traffic for the given duration, and returns it in MB per day.
func (w *meteredFixture) spends(during time.Duration) float64 {
	total := func() uint64 { t := w.shed.Status().Traffic; return t.Sent + t.Received }
	before := total()
	time.Sleep(during)
	return float64(total()-before) / 1e6 * 24 / during.Hours()
}

// repeat calls f in a loop, pausing between calls, until stop is called or the test ends.
func (w *meteredFixture) repeat(pause time.Duration, f func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() {
		for ctx.Err() == nil {
			f(ctx)
			select {
			case <-ctx.Done():
			case <-time.After(pause):
			}
		}
	})
	stop = func() { cancel(); running.Wait() }
	w.t.Cleanup(stop)
	return stop
}

// openPage polls a node as the web UI does while the device's page is open. This makes more requests than a watch
// or a metrics scrape.
func (w *meteredFixture) openPage(n *node) {
	w.repeat(10*time.Second, func(ctx context.Context) {
		n.FollowNodes(ctx)
		n.Reports(ctx)
		_, _ = n.FollowReport(ctx, "lock")
	})
}

func (w *meteredFixture) mustUse(n *node) *client.Port {
	w.t.Helper()
	port, err := n.use(context.Background(), "lock")
	if err != nil {
		w.t.Fatal(err)
	}
	return port
}

func nodeAt(n *node, name string) client.Node {
	all := n.Nodes()
	return all[slices.IndexFunc(all, func(m client.Node) bool { return m.Name == name })]
}

// onlyDesk reloads shed's configuration with a rule that allows only desk.
func (w *meteredFixture) onlyDesk() {
	w.rule = func(r *configs.Rule) { r.Allow = []string{w.desk.Status().ID.String()} }
	w.shed.ReloadNow()
}

// tryAgain starts a program that keeps trying to open the device. It returns once the program's own agent has
// begun to answer from its cache of refusals.
func (w *meteredFixture) tryAgain(at *node, code problem.Code) *testProgram {
	p := w.run(at, 1000, programStyles[0], session.TakeNormal)
	time.Sleep(90 * time.Second)
	onlyProblem(w.t, at, code)
	return p
}

func TestRefusalOfMeteredHostEndsWithItsCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMeteredFixture(t, nil)
		flows := func(p *testProgram, after string) {
			t.Helper()
			// The program pauses for up to 7 s after a refusal.
			wait.InVirtualTime(t, 20*time.Second, "bytes after "+after, func() bool { return p.silence() < time.Second })
			p.stop()
		}

		w.onlyDesk()
		refused := w.tryAgain(w.attic, problem.DeviceRefused)
		if spent := w.spends(2 * time.Minute); spent > 50 {
			t.Errorf("with a refused program, shed uses %.1f MB a day; want at most 50", spent)
		} else {
			t.Logf("%.1f MB a day", spent)
		}
		w.rule = func(r *configs.Rule) { r.Busy = "refuse" }
		w.shed.ReloadNow()
		flows(refused, "a change of allow")

		time.Sleep(5 * time.Second)
		holder := w.mustUse(w.desk)
		busy := w.tryAgain(w.attic, problem.DeviceBusy)
		holder.Close()
		flows(busy, "the holder has closed")

		time.Sleep(5 * time.Second)
		w.mustUse(w.desk)
		w.tryAgain(w.attic, problem.DeviceBusy)
		flows(w.run(w.attic, 1000, programStyles[0], session.TakeForce), "--take")
	})
}

func TestQueueOfMeteredHostKeepsItsOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMeteredFixture(t, func(r *configs.Rule) { r.Busy = "wait" })
		holder := w.mustUse(w.desk)
		first := w.attic.waitForDevice(t, "lock")
		time.Sleep(100 * time.Second)
		second := w.cloud.waitForDevice(t, "lock")
		time.Sleep(2 * time.Second)
		holder.Close()
		w.net.WaitFor(20*time.Second, "a session", func() bool { return first.HasSession() || second.HasSession() })
		if second.HasSession() {
			t.Error("the second program in the queue got the device first")
		}
	})
}

func TestStatusOfMeteredHost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMeteredFixture(t, nil)
		w.mustUse(w.desk)
		wait.InVirtualTime(t, time.Minute, "the attic to see the lock in use", func() bool { return w.attic.Devices()[0].State == client.DeviceInUse })
		w.net.WaitFor(time.Minute, "a connection to the shed", func() bool { _, err := w.attic.Ping(t.Context(), "shed"); return err == nil })

		w.openPage(w.attic)
		time.Sleep(time.Minute + 5*time.Second)
		// A page that queried the owner on every refresh would cost twice this limit. The Idle benchmark measures
		// the steady-state traffic.
		if spent := w.spends(2 * time.Minute); spent > 25 {
			t.Errorf("with an open page, shed uses %.1f MB a day; want at most 25", spent)
		} else {
			t.Logf("%.1f MB a day", spent)
		}

		if r, err := w.attic.FollowReport(t.Context(), "lock"); err != nil || r.Age == nil {
			t.Errorf("FollowReport returned %+v, %v; want a report with an age", r, err)
		} else if time.Duration(*r.Age) != 3*time.Minute || len(r.Sessions) != 1 {
			t.Errorf("the cached report is %v old and has %d sessions, want 3m and 1", time.Duration(*r.Age), len(r.Sessions))
		}
		if r, err := w.attic.Report(t.Context(), "lock"); err != nil || r.Age == nil || *r.Age != 0 {
			t.Errorf("Report on attic returned %+v, %v; want a report of age 0", r, err)
		}
		if r, err := w.shed.Report(t.Context(), "lock"); err != nil || r.Age != nil {
			t.Errorf("Report on shed returned %+v, %v; want a report without an age", r, err)
		}
		if !nodeAt(w.attic, "shed").Metered || nodeAt(w.attic, "desk").Metered {
			t.Errorf("attic lists %+v, want shed marked as metered but not desk", w.attic.Nodes())
		}
		if !nodeAt(w.shed, "desk").Metered || nodeAt(w.shed, "shed").Metered {
			t.Errorf("shed lists %+v, want desk marked as metered but not shed itself", w.shed.Nodes())
		}

		// An explicit status request detects the crash immediately. Background polling must not mark the host as
		// online again.
		stop := w.repeat(time.Second, w.cloud.FollowNodes)
		w.shed.crash()
		time.Sleep(2 * time.Second)
		w.cloud.AskNodes(t.Context())
		for range 20 {
			if n := nodeAt(w.cloud, "shed"); n.State == client.NodeAlive {
				t.Fatalf("cloud lists the crashed host as online: %+v", n)
			}
			time.Sleep(time.Second)
		}
		stop()

		for began := time.Now(); nodeAt(w.attic, "shed").State == client.NodeAlive; time.Sleep(time.Second) {
			if time.Since(began) > 5*time.Minute {
				t.Fatal("the page does not show that the shed is off")
			}
		}
	})
}

func TestMeteredBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMeteredFixture(t, nil)
		setBudget := func(b configs.Budget) {
			w.budget = b
			w.shed.ReloadNow()
		}
		setBudget(600e3)
		if s := statusOf(w.shed); len(s.Problems) > 0 || s.Traffic.PerDay < 600e3 {
			t.Errorf("with an extrapolated %d bytes a day, shed reports %s; want at least 600 kB and no problems", s.Traffic.PerDay, describe(s))
		}

		for range 4 { // each transfers 64 kB in both directions
			w.desk.roundTrip(t, "lock")
		}
		onlyProblem(t, w.shed, problem.AgentOverBudget, "mesh.metered_budget", "its budget is 0.6 MB")
		if setBudget(10e6); len(problems(w.shed)) > 0 {
			t.Errorf("with a larger budget, shed reports %q; want no problems", problems(w.shed))
		}
	})
}
