package mesh_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

func startJob(net *meshtest.Network, members ...*meshtest.Node) *meshtest.Node {
	job := net.Start("job", meshtest.Options{Ephemeral: true, Join: members})
	net.WaitFor(10*time.Second, "the job to join", allAlive(append(members, job)...))
	return job
}

// An ephemeral member must not pass a new secret to a removed host. The cluster has no administrators, so the
// ephemeral member ignores the removal and stays connected to both hosts.
func TestEphemeralMemberPassesNoSecretOn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		nodes := start(net, meshtest.Options{}, "cloud", "retired")
		cloud, retired := nodes[0], nodes[1]
		job := startJob(net, cloud, retired)

		job.Crash()
		if _, err := cloud.Remove(retired.Self(), "retired"); err != nil {
			t.Fatal(err)
		}
		wait.InVirtualTime(t, 2*time.Minute, "the job to be unlisted", unlisted(job, cloud))
		rotate(t, net, cloud, mesh.RotateOptions{})

		job = net.Start("job", meshtest.Options{Ephemeral: true, StateDir: job.Dir, Secret: cloud.Secret(), Join: nodes})
		time.Sleep(5 * time.Minute)
		if m, _ := job.Member(retired); m.Heard < 0 || cloud.State(job) != mesh.Alive {
			t.Fatalf("the job's members are %+v, want it connected to both hosts", job.Members())
		}
		if retired.Secret() == cloud.Secret() {
			t.Error("the removed host has the new secret")
		}
	})
}

func TestEphemeralIdentityCannotTradeOldSecret(t *testing.T) {
	for name, row := range map[string]struct{ isForgotten, isReplayed, keepsFlag bool }{
		"unlisted":                  {keepsFlag: true},
		"unlisted, drops the flag":  {},
		"forgotten, drops the flag": {isForgotten: true},
		"replayed":                  {isForgotten: true, isReplayed: true, keepsFlag: true},
		"replayed, drops the flag":  {isForgotten: true, isReplayed: true},
	} {
		if !scope.HasCase(t, name == "unlisted" || name == "replayed, drops the flag") {
			continue
		}

		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net := newNetwork(t, lan)
				cloud := net.Start("cloud", meshtest.Options{})
				job := startJob(net, cloud)
				record := cloud.RecordOf(job.Self())

				job.Stop()
				rotate(t, net, cloud, mesh.RotateOptions{})
				if row.isForgotten {
					wait.InVirtualTime(t, 11*time.Minute, "the job to be forgotten", func() bool { return cloud.RecordOf(job.Self()).IsZero() })
				}
				if row.isReplayed {
					cloud.Hear(record)
				}

				job = net.Start("job", meshtest.Options{Ephemeral: row.keepsFlag, StateDir: job.Dir, Addr: job.Addr, Join: []*meshtest.Node{cloud}})
				time.Sleep(time.Minute)
				if told := problems(job); job.Secret() == cloud.Secret() || !strings.Contains(told, "copy the secret file") {
					t.Errorf("the job has key %d and reports %q, want the old key and advice to copy the secret file", job.Secret().KeyNumber, told)
				}
				if !unlisted(job, cloud)() || len(cloud.Forgotten()) > 0 {
					t.Errorf("members = %+v, forgotten = %+v; want the job unlisted and nobody forgotten", cloud.Members(), cloud.Forgotten())
				}
			})
		})
	}
}

func TestEphemeralIdentityCannotTradeOldSecretAtFullSize(t *testing.T) {
	TestEphemeralIdentityCannotTradeOldSecret(t)
}

// Other hosts neither save an ephemeral member nor try to reach it, so it must reconnect by itself after an
// outage.
func TestRunningJobOutlivesOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		nodes := start(net, meshtest.Options{}, "cloud", "shed")
		job := startJob(net, nodes[0])
		net.WaitFor(time.Second, "the job to get a new secret", onKey(rotate(t, net, nodes[0], mesh.RotateOptions{}), job))

		for _, outage := range []time.Duration{2 * time.Minute, 12 * time.Minute} {
			net.Cut([]*meshtest.Node{job}, nodes)
			time.Sleep(outage)
			if !unlisted(job, nodes...)() {
				t.Errorf("the job is still listed after %v", outage)
			}
			net.Heal([]*meshtest.Node{job}, nodes)
			net.WaitFor(time.Minute, "the job to be back", allAlive(append(nodes, job)...))
		}

		nodes[0].Stop()
		cloud := nodes[0].Restart()
		if !cloud.RecordOf(job.Self()).IsZero() {
			t.Error("the job was saved")
		}
		net.WaitFor(time.Minute, "the job to find the restarted host", allAlive(cloud, job))
	})
}
