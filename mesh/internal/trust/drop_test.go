package trust_test

import (
	"maps"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust"
)

// Older secrets are dropped only if every permanent member that is online has confirmed the new one.
func TestDropNeedsConfirmations(t *testing.T) {
	dropOld := trust.RotateOptions{DropOld: true}
	for _, row := range []struct {
		name      string
		options   trust.RotateOptions
		before    func(admin, site *node)
		after     time.Duration // when during runs
		during    func(admin, site *node)
		isDropped bool
	}{
		{name: "all confirm", options: dropOld, isDropped: true},
		{name: "offline", options: dropOld, before: func(_, site *node) { site.away.Store(true) }, isDropped: true},
		{name: "online but unreachable", options: dropOld, before: makeUnreachable},
		{name: "refuses the secret", options: dropOld, before: func(_, site *node) { site.admins = []identity.NodeID{site.id} }},
		{name: "online only by its path", options: dropOld, before: func(_, site *node) { site.isGossipDead.Store(true) }, isDropped: true},
		{name: "anyway", options: trust.RotateOptions{DropAnyway: true}, before: makeUnreachable, isDropped: true},
		{name: "ephemeral", options: dropOld, isDropped: true, before: func(admin, site *node) {
			makeUnreachable(admin, site)
			site.isEphemeral.Store(true)
		}},
		{name: "confirms just in time", options: dropOld, before: makeUnreachable, after: 19 * time.Second, during: makeReachable, isDropped: true},
		{name: "confirms too late", options: dropOld, before: makeUnreachable, after: 21 * time.Second, during: makeReachable},
		{name: "goes offline meanwhile", options: dropOld, before: makeUnreachable, after: 5 * time.Second, during: func(_, site *node) {
			site.away.Store(true)
		}},
		{name: "removed meanwhile", options: dropOld, before: makeUnreachable, after: 5 * time.Second, isDropped: true, during: func(admin, site *node) {
			_, _ = admin.Remove(site.id, "site")
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newCluster(t)
				admin, other, site := c.start(nil), c.start(nil), c.start(nil)
				synctest.Wait()
				if row.before != nil {
					row.before(admin, site)
				}

				if _, err := admin.Rotator.Rotate(row.options); err != nil {
					t.Fatal(err)
				}
				time.Sleep(row.after)
				if row.during != nil {
					row.during(admin, site)
				}
				time.Sleep(2 * time.Minute)

				if !row.isDropped {
					wantSuperseded(t, site.id, admin, other)
					return
				}
				k := admin.Keys()
				if k.Number != 2 || k.Oldest != 2 || k.Rotation.Supersedes != 0 || other.Secret() != admin.Secret() {
					t.Errorf("keys %+v; want key 2 alone, on both members", k)
				}
				isReachable := !site.away.Load() && !site.isUnreachable.Load()
				if isReachable && !slices.Contains(k.Rotation.Has, site.id) {
					t.Errorf("rotation %+v; want the site to have the key", k.Rotation)
				}
			})
		})
	}
}

func makeUnreachable(_, site *node) { site.isUnreachable.Store(true) }

func makeReachable(_, site *node) { site.isUnreachable.Store(false) }

// wantSuperseded checks that key 3 has replaced key 2 because of one member, and that key 1 still works.
func wantSuperseded(t *testing.T, unconfirmed identity.NodeID, admin, other *node) {
	t.Helper()
	r := admin.Keys().Rotation
	named := slices.Collect(maps.Keys(r.Unconfirmed))
	if r.Number != 3 || r.Phase != trust.PhaseDone || r.Supersedes != 2 || !slices.Equal(named, []identity.NodeID{unconfirmed}) {
		t.Errorf("rotation %+v; want key 3 to supersede key 2 because of %v", r, unconfirmed)
	}
	for _, n := range []*node{admin, other} {
		if k := n.Keys(); k.Number != 3 || k.Oldest > 1 || k.Next != 0 {
			t.Errorf("keys %+v; want key 3 in use, and key 1 accepted", k)
		}
	}
}
