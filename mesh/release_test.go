package mesh_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

// A host forgets a permanent member and three ephemeral jobs: one stopped, one killed and one suspended. All had
// kept connections. The host must release the QUIC state of the jobs only, and streams must work in both
// directions when the suspended job returns.
func TestForgottenJobsAreReleased(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newNetwork(t, lan)
		cloud := net.Start("cloud", meshtest.Options{ForgetAfter: 2 * time.Minute})
		shed := net.Start("shed", meshtest.Options{Join: []*meshtest.Node{cloud}})
		stopped, killed, suspended := startJob(net, cloud), startJob(net, cloud), startJob(net, cloud)
		all := map[string]*meshtest.Node{"permanent": shed, "stopped": stopped, "killed": killed, "suspended": suspended}
		for name, n := range all {
			if err := n.Connect(t.Context(), cloud.Self()); err != nil {
				t.Fatalf("connect the %s member: %v", name, err)
			}
		}
		time.Sleep(5 * time.Second)

		stopped.Stop()
		killed.Crash()
		shed.Crash()
		net.Cut([]*meshtest.Node{suspended}, []*meshtest.Node{cloud})
		for name, n := range all {
			wait.InVirtualTime(t, 15*time.Minute, "the "+name+" member to be forgotten", func() bool { return cloud.RecordOf(n.Self()).IsZero() })
			synctest.Wait()
			if got, want := cloud.HasQUICPeer(n.Self()), n == shed; got != want {
				t.Errorf("the host has QUIC state for the %s member: %v, want %v", name, got, want)
			}
		}

		net.Heal([]*meshtest.Node{suspended}, []*meshtest.Node{cloud})
		wait.InVirtualTime(t, 2*time.Minute, "the job to be back", allAlive(cloud, suspended))
		goOn := func(mesh.Pong) bool { return true }
		if err := cloud.Ping(t.Context(), suspended.Self(), 1, 0, goOn); err != nil {
			t.Errorf("ping the returned job: %v", err)
		}
		if err := suspended.Ping(t.Context(), cloud.Self(), 1, 0, goOn); err != nil {
			t.Errorf("ping from the returned job: %v", err)
		}
	})
}
