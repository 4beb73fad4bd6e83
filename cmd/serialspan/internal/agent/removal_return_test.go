package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

// reinstall starts a host with an empty state directory, at the same address.
func (h *household) reinstall(host *adminHost) {
	host.stop()
	host.dir = h.t.TempDir()
	h.start(host.node)
}

func (a *adminHost) removeKeepingSecret(word string) {
	a.t.Helper()
	if _, err := a.RemoveNodeKeepingSecret(a.t.Context(), word); err != nil {
		a.t.Fatal(err)
	}
	time.Sleep(10 * time.Second)
}

// The edge reaches only the new server, which has never met it.
func TestSiteThatWasOffReturnsThroughAReinstalledServer(t *testing.T) {
	for _, remover := range []string{"attic", "server"} {
		t.Run(remover, func(t *testing.T) {
			inHousehold(t, func(t *testing.T, h *household) {
				old := h.server.Status().ID
				h.edge.stop()
				time.Sleep(time.Minute)
				h.reinstall(h.server)
				time.Sleep(3 * time.Minute)
				map[string]*adminHost{"attic": h.attic, "server": h.server}[remover].removeNode(old.String(), 2)
				h.attic.stop()
				h.laptop.stop()
				h.restart(h.server.node)
				h.start(h.edge.node)
				h.awaitStick(h.server)
			})
		})
	}
}

func TestSiteThatWasOffReturnsThroughAReinstalledServerAtFullSize(t *testing.T) {
	TestSiteThatWasOffReturnsThroughAReinstalledServer(t)
}

func TestMembersFinishTheRotationOfARemoverThatFails(t *testing.T) {
	inHousehold(t, func(t *testing.T, h *household) {
		garage := startAdminHost(h.clusterFixture, "garage", h.server)
		time.Sleep(15 * time.Second)
		garage.crash()
		notes := h.attic.removeNode("laptop", 2)
		if k := h.attic.Status().Key; strings.Contains(notes, "rotated the") != (k.Number == 2) {
			t.Errorf("the notes are %q with the keys %+v, want success reported only for a key in use", notes, k)
		}
		h.attic.crash()
		h.reinstall(h.laptop)
		h.start(garage.node)
		for _, host := range []*adminHost{h.server, h.edge, garage} {
			wait.InVirtualTime(t, time.Minute, host.name+" to use key 2", func() bool { return host.Status().Key.Number == 2 })
		}
		h.wantShutOut(h.laptop, 1)
		h.awaitStick(garage)
	})
}

func TestMembersFinishTheRotationOfARemoverThatFailsAtFullSize(t *testing.T) {
	TestMembersFinishTheRotationOfARemoverThatFails(t)
}

// The edge was off during the removal, and the laptop reaches it before any member does.
func TestNewcomerOfAMemberThatIsBehindIsShutOut(t *testing.T) {
	inHousehold(t, func(t *testing.T, h *household) {
		h.edge.stop()
		time.Sleep(time.Minute)
		h.attic.removeNode("laptop", 2)
		h.laptop.stop()
		setLoss := func(loss float64) {
			h.net.Line(h.server.addr).Set(meshtest.Shape{Loss: loss})
			h.net.Line(h.attic.addr).Set(meshtest.Shape{Loss: loss})
		}
		setLoss(1)
		h.start(h.edge.node)
		wiped := startAdminHost(h.clusterFixture, "wiped", h.edge)
		h.awaitStick(wiped)

		setLoss(0)
		h.awaitStick(h.attic)
		time.Sleep(2 * time.Minute)
		h.wantShutOut(wiped, 1)
		if wiped.finding(problem.SecretOutdated) == "" {
			t.Errorf("the newcomer reports %q, want an outdated secret", wiped.Status().Problems)
		}
		wantText(t, h.edge.finding(problem.NodeOffline), "wiped", "its secret is outdated", "serialspan secret show")
		for _, n := range h.edge.Nodes() {
			if n.Name == "wiped" && n.State == client.NodeAlive {
				t.Error("the edge lists the newcomer as online, although it refuses it")
			}
		}

		// Later rotations do not let it in, but the current secret does.
		wiped.stop()
		time.Sleep(time.Minute)
		h.edge.removeNode(identity.NodeID{1}.String(), 3)
		h.edge.rotate(client.RotateRequest{})
		h.start(wiped.node)
		time.Sleep(time.Minute)
		h.wantShutOut(wiped, 1)
		h.giveSecret(h.server, wiped)
		h.awaitStick(wiped)
		h.waitForNoProblem(h.edge.node, h.server.node, wiped.node)
	})
}

func TestNewcomerOfAMemberThatIsBehindIsShutOutAtFullSize(t *testing.T) {
	TestNewcomerOfAMemberThatIsBehindIsShutOut(t)
}

// The newcomer is not on the first removal's roll, and misses the second removal.
func TestHostThatJoinedAfterARemovalSurvivesTheNext(t *testing.T) {
	inHousehold(t, func(t *testing.T, h *household) {
		h.attic.removeNode("laptop", 2)
		later := startAdminHost(h.clusterFixture, "later", h.server)
		h.giveSecret(h.server, later)
		h.awaitStick(later)
		later.stop()
		time.Sleep(time.Minute)
		h.attic.removeNode(identity.NodeID{1}.String(), 3)
		h.restart(h.edge.node)
		h.start(later.node)
		h.awaitStick(later)
		if k := later.Status().Key; k.Number != 3 {
			t.Errorf("the newcomer has the keys %+v, want key 3", k)
		}
	})
}

func TestHostThatJoinedAfterARemovalSurvivesTheNextAtFullSize(t *testing.T) {
	TestHostThatJoinedAfterARemovalSurvivesTheNext(t)
}

func TestRemovalThatKeptTheSecretOutlivesItsRemover(t *testing.T) {
	inHousehold(t, func(t *testing.T, h *household) {
		h.attic.rotate(client.RotateRequest{})
		h.attic.removeKeepingSecret("laptop")
		h.attic.stop()
		h.edge.removeKeepingSecret("attic")
		h.restart(h.laptop.node)
		time.Sleep(time.Minute)
		h.wantShutOut(h.laptop, 2)

		h.edge.removeNode("attic", 3)
		h.restart(h.laptop.node)
		time.Sleep(time.Minute)
		h.wantShutOut(h.laptop, 2)
	})
}

func TestRemovalThatKeptTheSecretOutlivesItsRemoverAtFullSize(t *testing.T) {
	TestRemovalThatKeptTheSecretOutlivesItsRemover(t)
}

// Each side removes a host of the other side, which gets that side's new secret.
func TestRemovalsOnBothSidesOfASplit(t *testing.T) {
	settle := time.Minute
	if scope.IsFullSize(t) {
		settle = 5 * time.Minute
	}

	synctest.Test(t, func(t *testing.T) {
		h := newHousehold(t, false)
		garage, guest := startAdminHost(h.clusterFixture, "garage", h.server), startAdminHost(h.clusterFixture, "guest", h.server)
		time.Sleep(15 * time.Second)
		near, far := []*adminHost{h.server, h.edge, h.laptop}, []*adminHost{h.attic, garage, guest}
		for _, a := range near {
			for _, b := range far {
				h.net.CutAddrs(a.addr, b.addr)
			}
		}
		time.Sleep(2 * time.Minute)
		h.server.removeNode("guest", 2)
		h.attic.removeNode("laptop", 2)
		for _, a := range near {
			for _, b := range far {
				h.net.HealAddrs(a.addr, b.addr)
			}
		}

		time.Sleep(settle)
		h.awaitStick(garage)
		h.wantShutOut(h.laptop, 2)
		h.wantShutOut(guest, 2)
		if k := h.edge.Status().Key; k.Number < 3 || k.Number > 4 || k.Next != 0 {
			t.Errorf("edge has the keys %+v, want at most one more rotation for each removal, and at least one", k)
		}
	})
}

func TestRemovalsOnBothSidesOfASplitAtFullSize(t *testing.T) { TestRemovalsOnBothSidesOfASplit(t) }

// The second remover has joined after the first removal, and knows the edge only from that removal's list.
func TestSiteThatIsOffOutlastsTwoRemovers(t *testing.T) {
	inHousehold(t, func(t *testing.T, h *household) {
		h.edge.stop()
		time.Sleep(time.Minute)
		h.attic.removeNode("laptop", 2)
		h.attic.stop()
		h.reinstall(h.server)
		h.start(h.attic.node)
		time.Sleep(3 * time.Minute)
		h.attic.stop()
		time.Sleep(time.Minute)
		h.server.removeNode("attic", 3)
		h.start(h.edge.node)
		h.awaitStick(h.server)
	})
}

func TestSiteThatIsOffOutlastsTwoRemoversAtFullSize(t *testing.T) {
	TestSiteThatIsOffOutlastsTwoRemovers(t)
}
