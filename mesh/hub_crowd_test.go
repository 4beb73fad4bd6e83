package mesh_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// inCrowd runs a test with a hub that has enough sites to pace their reconnections. The administrator, sites[0],
// has the largest NodeID, so the hub reconnects it last.
func inCrowd(t *testing.T, test func(*testing.T, *star)) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		for len(s.sites) < 24 {
			s.sites = append(s.sites, s.startSite(fmt.Sprint("site", len(s.sites)), joining(s.hub)))
		}
		slices.SortFunc(s.sites, func(a, b *meshtest.Node) int { return b.Self().Compare(a.Self()) })
		s.admin.Store(new(s.sites[0].Self()))
		time.Sleep(15 * time.Second) // wait for the sites to publish their relays
		s.awaitAgreement(30*time.Second, s.all()...)
		test(t, s)
	})
}

// wantNewsAtRestart restarts the stopped hub and checks that it gets the administrator's update promptly. Once the
// two have a path, hasNews must become true within the round trips needed for the handshakes and the comparison.
// Waiting for the other sites to reconnect first would exceed that limit.
func (s *star) wantNewsAtRestart(hasNews func(*meshtest.Node) bool) {
	s.t.Helper()
	const roundTrips = 6
	s.hub = s.hub.Restart()
	s.WaitFor(10*time.Second, "a path to the administrator", func() bool { return s.hub.RoundTrip(s.sites[0].Self()) > 0 })

	took := s.WaitFor(10*time.Second, "the news at the hub", func() bool { return hasNews(s.hub) })
	if limit := roundTrips * 2 * (lan.Delay + lan.Jitter); took > limit {
		s.t.Errorf("the hub got the update %v after the path came up, want at most %v", took, limit)
	}
}

// wantOn waits until a condition holds on all the given hosts.
func (s *star) wantOn(limit time.Duration, what string, holds func(*meshtest.Node) bool, nodes ...*meshtest.Node) {
	s.t.Helper()
	took := until(s.t, limit, what, func() string {
		for _, n := range nodes {
			if !holds(n) {
				return "it is missing on " + n.Name
			}
		}
		return ""
	})
	s.t.Logf("%s took %v", what, took)
}

// While the hub is down, the site that will be reconnected last removes a host. That site must send the removal to
// the hub without waiting for its turn, and the hub must forward it to all remaining sites.
func TestCrowdDoesNotDelayRemovalAtFullSize(t *testing.T) {
	inCrowd(t, func(t *testing.T, s *star) {
		s.hub.Stop()
		time.Sleep(5 * time.Second)
		s.remove(s.sites[1])
		time.Sleep(15 * time.Second)

		hasRemoval := func(n *meshtest.Node) bool { return n.IsRemoved(s.sites[1].Self()) }
		s.wantNewsAtRestart(hasRemoval)
		s.wantOn(5*time.Second, "the removal at the sites", hasRemoval, s.sites[2:]...)
	})
}

// A secret rotation finishes while the hub is down. The restarted hub must get the new secret without waiting for
// the administrator's turn to reconnect, and all sites must then have it.
func TestCrowdDoesNotDelaySecretAtFullSize(t *testing.T) {
	inCrowd(t, func(t *testing.T, s *star) {
		s.hub.Stop()
		number, err := s.sites[0].Rotate(mesh.RotateOptions{})
		if err != nil {
			t.Fatal(err)
		}
		s.wantOn(3*time.Minute, "the end of the rotation", func(n *meshtest.Node) bool { return n.Keys().Rotation.Phase == mesh.PhaseDone }, s.sites[0])

		hasSecret := func(n *meshtest.Node) bool { return n.Secret().KeyNumber == number }
		s.wantNewsAtRestart(hasSecret)
		s.wantOn(5*time.Second, "the secret at the sites", hasSecret, s.sites...)
	})
}

// A site misses a removal that the hub has stored before a restart. The hub's first stream to that site must open
// only once the site has the removal. A dial to a dead site must time out as it does in a small cluster.
func TestCrowdComparesFirstAtFullSize(t *testing.T) {
	inCrowd(t, func(t *testing.T, s *star) {
		removed, late, dead := s.sites[1], s.sites[2], s.sites[3]
		reconnect := s.disconnect(late)
		s.remove(removed)
		time.Sleep(10 * time.Second)
		dead.Crash()
		s.hub.Stop()
		reconnect()
		if late.IsRemoved(removed.Self()) {
			t.Fatal("the removal arrived during the outage")
		}

		s.hub = s.hub.Restart()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		conn, err := s.hub.Dial(ctx, late.Self(), "chat/1")
		if err != nil {
			t.Fatal(err)
		}
		conn.Close()
		if !late.IsRemoved(removed.Self()) {
			t.Error("the stream opened before the site had the removal")
		}

		_, err = s.hub.Dial(ctx, dead.Self(), "chat/1")
		if failure, ok := errors.AsType[net.Error](err); !ok || !failure.Timeout() || ctx.Err() != nil {
			t.Errorf("a dial to a dead site: got %v, want the timeout of a handshake", err)
		}
	})
}

// Pings must wait for a site's turn too. A hub's programs cause one for each device whose host is not online yet, and
// their handshakes would fill a slow link. The comparison of removals shows whether the ping has waited.
func TestCrowdPacesPingsAtFullSize(t *testing.T) {
	inCrowd(t, func(t *testing.T, s *star) {
		removed, late := s.sites[1], s.sites[2]
		reconnect := s.disconnect(late)
		s.remove(removed)
		time.Sleep(10 * time.Second)
		s.hub.Stop()
		reconnect()

		s.hub = s.hub.Restart()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		if err := s.hub.Ping(ctx, late.Self(), 1, 0, func(mesh.Pong) bool { return true }); err != nil {
			t.Fatal(err)
		}
		if !late.IsRemoved(removed.Self()) {
			t.Error("the ping was sent before the site had the removal")
		}
	})
}
