package agent_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/scope"
)

// No site can tell a restarted hub of a dead leaf. The hub must still report it soon, and never a leaf that returns.
func TestRestartedHubReportsADeadLeaf(t *testing.T) {
	for sites, limit := range map[int]time.Duration{2: 5 * time.Second, pacedSites: 10 * time.Second} {
		if !scope.HasCase(t, sites < pacedSites) {
			continue
		}
		inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
			dead := f.addSites(sites, leafSite)[0]
			time.Sleep(30 * time.Second)
			dead.cutPower()
			hub.shutDown()
			hub.powerOn()

			f.await(limit, "a problem", func() bool { return len(problems(hub.node)) > 0 })
			onlyProblem(t, hub.node, problem.NodeOffline, dead.name, dead.device)
			dead.powerOn()
			f.awaitNoProblems(30 * time.Second)
		})
	}
}

func TestRestartedHubReportsADeadLeafAtFullSize(t *testing.T) {
	TestRestartedHubReportsADeadLeaf(t)
}

// A leaf's member list lacks the other leaves, so a host that joins through it must get the hub's list at once.
func TestFirstOpenAfterJoiningThroughALeaf(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, _ *fleetHost) {
		atPlant := func(n *node) { n.nat.LAN = "plant" }
		remote, local := f.addSite(leafSite), f.addSite(hostSpec{nat: meshtest.Symmetric, isLeaf: true, prepare: atPlant})
		for range 3 {
			time.Sleep(15 * time.Second)
			guest := f.addSite(hostSpec{nat: meshtest.Symmetric, through: []*fleetHost{local}, prepare: atPlant})
			f.await(1500*time.Millisecond, "the other leaf at "+guest.name, func() bool { return guest.stateOf(remote) == client.NodeAlive })
			guest.AwaitDevice(t.Context(), remote.device) // as commands do
			port, err := guest.use(t.Context(), remote.device)
			if err != nil {
				t.Fatalf("the first open on %s: %v", guest.name, err)
			}
			port.Close()
			guest.shutDown()
		}
	})
}

// Only a host that lacks a leaf's devices while the hub is away may say that its list is incomplete.
func TestListIsIncompleteWithoutTheHub(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		leaf, laptop := f.addSite(leafSite), f.addSite(ordinarySite)
		want := func(when, query string, isIncomplete bool) {
			t.Helper()
			_, err := laptop.Resolve(query)
			if !errors.Is(err, client.NotFound) || strings.Contains(err.Error(), "incomplete while the hub is unreachable") != isIncomplete {
				t.Errorf("%s, %s: got %v, want not found, and an incomplete list: %v", when, query, err, isIncomplete)
			}
		}
		f.await(time.Minute, "the device", askDevices(laptop.openDevices(leaf)...))
		laptop.closeDevices()
		time.Sleep(30 * time.Second)

		hub.shutDown()
		time.Sleep(20 * time.Second)
		want("with all devices", "typo", false)

		laptop.shutDown()
		laptop.powerOn()
		time.Sleep(11 * time.Second)
		want("after a restart", leaf.device, true)
		want("after a restart", leaf.device+"@"+leaf.name, true)
		want("after a restart", "typo@"+laptop.name, false)

		hub.powerOn()
		f.await(time.Minute, "the device", laptop.resolves(leaf.device))
		want("after the hub's return", "typo", false)
	})
}

// A leaf keeps its device published as used by a stopped hub, but no host may show that.
func TestStoppedHubUsesNoDevice(t *testing.T) {
	inHubFleet(t, func(t *testing.T, f *fleet, hub *fleetHost) {
		leaf, laptop := f.addSite(leafSite), f.addSite(ordinarySite)
		time.Sleep(10 * time.Second)
		hub.openDevices(leaf)
		isUsed := func() bool { return laptop.deviceOf(leaf).User == hub.name }
		f.await(time.Minute, "the use", isUsed)
		time.Sleep(30 * time.Second)

		hub.shutDown()
		time.Sleep(5 * time.Second)
		if d := laptop.deviceOf(leaf); d.State != client.DeviceAvailable || d.User != "" {
			t.Errorf("the device is %s, with the user %q; want it available", d.State, d.User)
		}
		hub.powerOn()
		f.await(time.Minute, "the use after the hub's return", isUsed)
	})
}
