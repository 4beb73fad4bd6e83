package mesh_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// wantNoLockOut waits until all hosts use the same key, which must not have dropped the first one.
func (s *star) wantNoLockOut(admin *meshtest.Node) {
	s.t.Helper()
	s.WaitFor(3*time.Minute, "all to use the superseding key", onKey(3, s.all()...))
	if k := admin.Keys(); k.Oldest > 1 || k.Rotation.Supersedes != 2 {
		s.t.Errorf("keys %+v; want key 2 superseded, and key 1 accepted", k)
	}
}

// Without its hub, an administrator cannot tell which sites are online. It must not lock them out.
func TestDropWhileHubIsDown(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		admin := s.sites[0]
		reconnect := s.disconnect(s.hub)
		s.want(2*time.Minute, s.hub, isDead, admin)

		rotate(t, s.Network, admin, mesh.RotateOptions{DropOld: true})
		reconnect()
		s.wantNoLockOut(admin)
	})
}

// A restarted host does not know who was online when its rotation began.
func TestDropResumedAfterRestart(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		reconnect := s.disconnect(s.sites[3])
		if _, err := s.sites[0].Rotate(mesh.RotateOptions{DropOld: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		s.sites[0].Stop()
		s.want(time.Minute, s.sites[3], isDead, s.hub)

		s.sites[0] = s.sites[0].Restart()
		time.Sleep(2 * time.Minute)
		reconnect()
		s.wantNoLockOut(s.sites[0])
	})
}

// A site that has confirmed the key is not locked out, even if it is switched off before the key comes into use.
func TestDropAfterConfirmedSiteFails(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		admin := s.sites[0]
		reconnect := s.disconnect(s.sites[2]) // delays the switch
		if _, err := admin.Rotate(mesh.RotateOptions{DropOld: true}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * time.Second)
		if k := s.sites[3].Keys(); k.Number != 1 || k.Next != 2 {
			t.Fatalf("keys %+v; want key 2 offered", k)
		}
		s.sites[3].Crash()
		reconnect()

		s.WaitFor(time.Minute, "the rotation to be done", func() bool { return admin.Keys().Rotation.Phase == mesh.PhaseDone })
		if k := admin.Keys(); k.Oldest != 2 {
			t.Fatalf("keys %+v; want key 2 alone", k)
		}

		// It returns at a new address, so the hub cannot begin the handshake.
		s.sites[3] = s.startSite(s.sites[3].Name, meshtest.Options{StateDir: s.sites[3].Dir, Join: []*meshtest.Node{s.hub}})
		s.WaitFor(time.Minute, "all to use the new key", onKey(2, s.all()...))
		if all := s.sites[3].Keys().Problems; len(all) > 0 {
			t.Errorf("problems of the site: %q; want none", all)
		}
	})
}
