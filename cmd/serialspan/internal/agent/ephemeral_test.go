package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

func ephemeral(c *configs.Config) { c.Node.Ephemeral = true }

// jobFixture is a cluster with a cloud server and a metered host behind NAT. Short-lived jobs join it to use that
// host's stick.
type jobFixture struct {
	*clusterFixture
	cloud, edge *node
}

func newJobFixture(t *testing.T) jobFixture {
	return newJobFixtureWith(t, func(c *configs.Config) { c.Mesh.Relay = "on" })
}

func newJobFixtureWith(t *testing.T, cloud func(*configs.Config)) jobFixture {
	f := jobFixture{clusterFixture: newClusterFixture(t, meshtest.Link{Delay: 20 * time.Millisecond})}
	f.cloud = f.start(&node{name: "cloud", change: cloud})
	f.edge = f.join("edge", func(c *configs.Config) { c.Mesh.Metered = true })
	return f
}

func (f jobFixture) join(name string, change func(*configs.Config)) *node {
	n := f.start(&node{name: name, dir: f.t.TempDir(), addr: f.net.Addr(), nat: meshtest.NAT{Kind: meshtest.Symmetric}, join: []string{f.cloud.addr.String()}, change: change})
	f.net.WaitFor(30*time.Second, name+" to see the stick", n.resolves("edge-stick"))
	return n
}

// spentAfterJobs runs five jobs, and returns the traffic on the metered link during the following three minutes,
// in bytes.
func (f jobFixture) spentAfterJobs(change func(*configs.Config)) uint64 {
	line := f.net.Line(f.edge.addr)
	time.Sleep(time.Minute)
	for range 5 {
		job := f.join("worker", change)
		port, err := job.use(f.t.Context(), "edge-stick")
		if err != nil {
			f.t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		port.Close()
		job.stop()
	}

	sent, received := line.Bytes()
	time.Sleep(3 * time.Minute)
	sentAfter, receivedAfter := line.Bytes()
	return sentAfter - sent + receivedAfter - received
}

// A metered host must not keep searching for jobs that have left. For five jobs, that would cost about 170 kB.
func TestMeteredTrafficAfterJobs(t *testing.T) {
	for name, change := range map[string]func(*configs.Config){"ephemeral": ephemeral, "permanent": nil} {
		if !scope.HasCase(t, name == "ephemeral") {
			continue
		}
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				spent := newJobFixture(t).spentAfterJobs(change)
				t.Logf("%d bytes", spent)
				if spent > 30_000 {
					t.Errorf("%d bytes after five jobs, want at most 30 kB", spent)
				}
			})
		})
	}
}

func TestMeteredTrafficAfterJobsAtFullSize(t *testing.T) { TestMeteredTrafficAfterJobs(t) }

func TestJobsBehindHub(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newJobFixtureWith(t, func(c *configs.Config) { c.Mesh.Hub = true })
		if spent := f.spentAfterJobs(ephemeral); spent > 30_000 {
			t.Errorf("%d bytes after five jobs, want at most 30 kB", spent)
		}
		for range 6 {
			job := f.join("worker", ephemeral)
			job.roundTrip(t, "edge-stick")
			time.Sleep(time.Second) // until the owner has released the stick
			job.crash()
		}
		wait.InVirtualTime(t, 3*time.Minute, "the killed jobs to be unlisted", func() bool { return len(f.cloud.Nodes()) == 2 && len(f.edge.Nodes()) == 2 })
	})
}

func TestJobsDoNotHoldUpARemoval(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newJobFixture(t)
		retired, finished, killed := f.join("retired", nil), f.join("worker", ephemeral), f.join("worker", ephemeral)
		time.Sleep(10 * time.Second)
		for _, n := range []*node{f.cloud, finished} {
			if problems := n.Status().Problems; len(problems) > 0 {
				t.Errorf("with two jobs of the same name, %s reports %v; want no problems", n.name, problems)
			}
		}

		retired.stop()
		if r, err := finished.RemoveNode(t.Context(), "retired"); err != nil || r.NewKey != 0 || !strings.Contains(r.Notes[0], "run on a permanent member") {
			t.Fatalf("removal on a job: got %+v, %v; want no rotation, and advice to use a permanent member", r, err)
		}
		if r, err := f.cloud.RemoveNode(t.Context(), "retired"); err != nil || r.NewKey != 2 {
			t.Fatalf("removal while the jobs are running: got %+v, %v; want key 2", r, err)
		}
		f.waitForNoProblem(f.cloud, f.edge, killed)

		finished.stop()
		killed.crash() // the metered host keeps reporting it as online for a while
		wait.InVirtualTime(t, 4*time.Minute, "only cloud, edge and the removed host to be listed", func() bool { return len(f.cloud.Nodes()) == 3 })
		if _, err := f.cloud.RotateSecret(t.Context(), client.RotateRequest{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Second)
		if r := f.cloud.Status().Key.Rotation; r.Phase != "done" || len(r.Missing) > 0 {
			t.Errorf("the rotation is %+v, want it done with no hosts missing", r)
		}
	})
}

func TestEphemeralHostPublishesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newJobFixture(t)
		job := f.join("worker", ephemeral)
		time.Sleep(5 * time.Second)
		if f.cloud.HasListOf(job.Status().ID) || !f.cloud.HasListOf(f.edge.Status().ID) {
			t.Error("want a list of devices from edge, and none from the job")
		}

		_, publishErr := job.Publish(t.Context(), client.PublishRequest{Port: stickPath})
		_, rotateErr := job.RotateSecret(t.Context(), client.RotateRequest{Force: true})
		_, inviteErr := job.Invite()
		for command, err := range map[string]error{"publish": publishErr, "rotate": rotateErr, "invite": inviteErr} {
			if err == nil || !strings.Contains(err.Error(), "node.ephemeral") {
				t.Errorf("%s on an ephemeral host: got %v, want an error that names node.ephemeral", command, err)
			}
		}

		f.edge.stop()
		f.edge.change = func(c *configs.Config) { c.Node.Ephemeral, c.Devices.Rules = true, nil }
		f.start(f.edge)
		wait.InVirtualTime(t, time.Minute, "a host that became ephemeral to withdraw its stick", func() bool { return len(f.cloud.Devices()) == 0 })
	})
}
