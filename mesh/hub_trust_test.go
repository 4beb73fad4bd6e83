package mesh_test

import (
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

func TestHubFlagOfGuest(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		guest := s.start("guest", meshtest.Options{Hub: true, Join: []*meshtest.Node{s.hub}})
		s.awaitAgreement(10*time.Second, s.all(guest)...)
		for _, site := range s.sites {
			s.wantStream(site, guest)
		}
		s.want(0, guest, isDistant, s.sites...)
		s.hub.Crash()
		throughout(90*time.Second, func() { s.want(0, guest, func(m mesh.Member) bool { return m.Hub && !m.Followed }, s.sites...) })
		s.wantStream(s.sites[0], s.sites[1]) // the guest still works as an ordinary relay
	})
}

func TestHubWithholdsItsRemoval(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		if err := s.hub.Misunderstand(); err != nil { // stop the hub from forwarding gossip
			t.Fatal(err)
		}
		s.remove(s.hub)
		s.want(25*time.Second, s.hub, isUnlisted, s.sites...)
		if all := s.hub.Removals(); len(all) > 0 {
			t.Errorf("the hub knows the removals %+v, want none: it may have forwarded them to the sites", all)
		}
	})
}

func TestHubRemoved(t *testing.T) {
	inStar(t, meshtest.Cone, func(t *testing.T, s *star) {
		s.remove(s.hub)
		s.want(25*time.Second, s.hub, isUnlisted, s.sites...)
		s.wantMutual(time.Minute, func(m mesh.Member) bool { return isNear(m) && m.Path != "" && m.Path != "via hub" }, s.sites...)
		s.wantStream(s.sites[1], s.sites[2])
	})
}

func TestHubDeliversRemovalAfterOutage(t *testing.T) {
	for site, name := range []string{"issuer", "receiver"} {
		t.Run(name, func(t *testing.T) {
			inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
				reconnect := s.disconnect(s.sites[site])
				s.remove(s.sites[3])
				time.Sleep(6 * time.Second)
				if s.sites[1].IsRemoved(s.sites[3].Self()) {
					t.Fatal("the removal arrived during the outage")
				}
				reconnect()
				s.want(15*time.Second, s.sites[3], isUnlisted, s.all()...)
			})
		})
	}
}

func TestHubDeliversRemovalDespiteLoss(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		s.Line(s.hub.Addr).Set(meshtest.Shape{Loss: 0.1})
		for last := 3; last > 1; last-- {
			s.remove(s.sites[last])
			s.want(15*time.Second, s.sites[last], isUnlisted, s.sites[:last]...)
		}
	})
}

func TestHubWithRotationFromSite(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		number := rotate(t, s.Network, s.sites[0], mesh.RotateOptions{})
		s.WaitFor(time.Second, "all to use the new secret", onKey(number, s.all()...))
		s.wantFollowers(0, s.hub, s.sites...)

		reconnect := s.disconnect(s.sites[3])
		s.want(time.Minute, s.sites[3], isDead, s.all()...)
		number = rotate(t, s.Network, s.sites[0], mesh.RotateOptions{})
		reconnect()
		s.WaitFor(time.Minute, "the returning site to get the secret", onKey(number, s.all()...))
		s.awaitAgreement(time.Minute, s.all()...)
	})
}

// A site admits only the hub and one other site, so its digest never equals the hub's.
func TestHubWithShorterAllowlistOnSite(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		o, admitted := joining(s.hub), ids(s.hub, s.sites[0])
		o.Admit = func(id identity.NodeID) bool { return slices.Contains(admitted, id) }
		strict := s.startSite("strict", o)
		wantRefusedUnlisted := func() { s.want(0, s.sites[1], isUnlisted, strict) }
		throughout(90*time.Second, wantRefusedUnlisted)

		// The measurement ends before the first random comparison of secrets, which is at least 7.5 minutes after
		// a host's start. One comparison can add 120 B/s to so short a sample. The sample is higher than later ones,
		// about 125 B/s instead of 85, because it begins soon after the start.
		link := s.Line(strict.Addr)
		throughout(5*time.Minute, wantRefusedUnlisted)
		if sent, received := link.Bytes(); sent+received > 150*300 {
			t.Errorf("the idle site moves %d B/s, want at most 150", (sent+received)/300)
		}

		throughout(5*time.Minute, func() { s.want(0, strict, isDistant, s.sites...); s.wantFollowers(0, s.hub, s.sites...) })
		s.wantStream(s.sites[0], strict)
		if silent, _ := ask(s.sites[1], strict); len(silent) == 0 {
			t.Error("the site responds to a member that it does not admit")
		}
	})
}

// The hub refuses a host that a follower admits, so the follower has to notice its failure.
func TestHubWithShorterAllowlist(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var refused atomic.Value
		s := newStar(t, meshtest.Symmetric, meshtest.Options{Admit: func(id identity.NodeID) bool { return refused.Load() != id }})
		public := s.start("public", joining(s.hub))
		o := joining(public)
		o.Prepare = func(m *mesh.Mesh, _ *identity.Identity, _ identity.ClusterID) { refused.Store(m.Self()) }
		extra := s.startSite("extra", o)
		s.want(10*time.Second, extra, isDistant, public)
		throughout(2*time.Minute, func() {
			s.want(0, extra, isUnlisted, s.hub)
			s.want(0, extra, isDistant, public)
			s.wantFollowers(0, s.hub, s.sites...)
		})
		extra.Crash()
		s.want(5*time.Minute, extra, isDead, public)
	})
}

// The rotating site must learn that the others have caught up, although they get the secret from the hub.
func TestHubDownDuringRotation(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		s.sites[1].Stop()
		s.sites[2].Stop()
		admin, reconnect := s.sites[0], s.disconnect(s.hub)

		if _, err := admin.Rotate(mesh.RotateOptions{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Minute)
		if r := admin.Keys().Rotation; r.Phase != mesh.PhaseDone || len(r.Has) > 0 {
			t.Fatalf("without the hub, the rotation is %+v; want it done, with no other member holding the secret", r)
		}

		reconnect()
		s.sites[1].Restart()
		s.sites[2].Restart()
		time.Sleep(3 * time.Minute)
		if missing := admin.Keys().Rotation.Missing; len(missing) > 0 {
			t.Errorf("still listed without the secret: %v", missing)
		}
	})
}
