package mesh_test

import (
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
)

// The hub loses its link and marks all sites as dead. When the link returns, the sites must not adopt that stale
// view of each other.
func TestHubLinkCut(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		reconnect := s.disconnect(s.hub)
		s.wantMutual(time.Minute, isUncertain, s.sites...)
		throughout(5*time.Minute, func() { s.wantMutual(0, isUncertain, s.sites...) })
		s.want(0, s.sites[0], isDead, s.hub)
		reconnect()
		throughout(time.Minute, func() { s.wantMutual(0, isAlive, s.sites...) })
		s.awaitAgreement(spreadTime, s.all()...)
		s.wantFollowers(0, s.hub, s.sites...)
		s.wantStream(s.sites[0], s.sites[1])
	})
}

func TestHubOffConeSitesConnect(t *testing.T) {
	inStar(t, meshtest.Cone, func(t *testing.T, s *star) {
		time.Sleep(3 * time.Minute) // let the NAT mappings between the sites expire
		s.hub.Crash()
		time.Sleep(70 * time.Second)
		for i, site := range s.sites {
			for _, other := range s.sites[:i] {
				s.wantStream(site, other)
			}
		}
		s.hub = s.hub.Restart()
		s.wantFollowers(time.Minute, s.hub, s.sites...)
	})
}

func TestHubReplaced(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		old := s.hub
		old.Crash()
		time.Sleep(time.Minute)
		s.hub = s.start("replacement", meshtest.Options{Hub: true, Addr: old.Addr})
		s.wantFollowers(time.Minute, s.hub, s.sites...)
		s.awaitAgreement(30*time.Second, s.all()...)
		s.wantStream(s.sites[0], s.sites[1])
		s.want(3*time.Minute, old, func(m mesh.Member) bool { return isDead(m) && !m.Followed }, s.sites...)
	})
}

func TestHubGivenUp(t *testing.T) {
	for name, giveUp := range map[string]func(*star){
		"flag": func(s *star) {
			s.hub.Stop()
			s.hub = s.start("hub", meshtest.Options{Addr: s.hub.Addr, StateDir: s.hub.Dir})
		},
		"join address": func(s *star) {
			for _, site := range s.sites {
				site.SetJoin(nil)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
				giveUp(s)
				s.wantMutual(time.Minute, isNear, s.all()...)
				s.wantMutual(time.Minute, func(m mesh.Member) bool { return m.Path == "via hub" }, s.sites...)

				s.sites[3].Crash()
				s.want(time.Minute, s.sites[3], isDead, s.all()...)
			})
		})
	}
}

func TestHubsWithDisjointFollowers(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		second := s.start("second", meshtest.Options{Hub: true, Join: []*meshtest.Node{s.hub}})
		a, b := s.startSite("a", joining(second)), s.startSite("b", joining(second))
		time.Sleep(time.Minute)
		s.awaitAgreement(spreadTime, s.all(second, a, b)...)
		s.wantFollowers(0, second, a, b)
		s.want(0, second, isDistant, s.sites...)
		s.wantMutual(0, isNear, s.hub, second)
		s.wantStream(a, s.sites[1])
		s.wantStream(s.sites[2], b)
		s.remove(s.sites[3])
		s.want(10*time.Second, s.sites[3], isUnlisted, a, b)
		b.Crash()
		s.want(time.Minute, b, isDead, s.sites[:3]...)
	})
}

func TestHubHasBackup(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		second := s.start("second", meshtest.Options{Hub: true, Join: []*meshtest.Node{s.hub}})
		time.Sleep(5 * time.Second) // the sites learn of the second hub before it becomes a join address
		for _, site := range s.sites {
			site.SetJoin([]string{s.hub.Addr.String(), second.Addr.String()})
		}
		s.wantFollowers(10*time.Second, second, s.sites...)
		time.Sleep(15 * time.Second)
		s.hub.Crash()
		s.wantStream(s.sites[0], s.sites[1])
		throughout(90*time.Second, func() { s.wantFollowers(0, second, s.sites...) })
		s.want(0, s.hub, isDead, s.sites...)
	})
}

func TestHubRepeatsMissedNews(t *testing.T) {
	for _, row := range []struct {
		name  string
		end   func(*meshtest.Node)
		check memberCheck
	}{{"failure", (*meshtest.Node).Crash, isDead}, {"departure", (*meshtest.Node).Stop, hasLeft}} {
		t.Run(row.name, func(t *testing.T) {
			inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
				absent, gone := s.sites[0], s.sites[1]

				reconnect := s.disconnect(absent)
				row.end(gone)
				s.want(time.Minute, gone, row.check, s.sites[2:]...)
				time.Sleep(5 * time.Second)
				if state := absent.State(gone); state != mesh.Alive {
					t.Fatalf("the disconnected site already has the state %v", state)
				}

				reconnect()
				throughout(90*time.Second, func() { s.want(0, gone, row.check, s.hub, s.sites[2]) })
				s.want(0, gone, row.check, absent)
			})
		})
	}
}

// A site fails while the hub is off, so the restarted hub has never seen it alive.
func TestHubMissesFailure(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		s.hub.Crash()
		s.sites[3].Crash()
		s.hub = s.hub.Restart()
		s.want(3*time.Minute, s.sites[3], isDead, s.all()...)
		s.wantFollowers(0, s.hub, s.sites[:3]...)
	})
}

// This is like TestHubLinkCut, except that the hub can still reach a worker on its own network.
func TestHubLinkCutBesideWorker(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		cloud := []*meshtest.Node{s.hub, s.start("worker", joining(s.hub))}
		s.awaitAgreement(time.Minute, s.all(cloud[1])...)
		s.Cut(cloud, s.sites)
		time.Sleep(100 * time.Second)
		s.want(0, s.sites[0], isDead, s.hub)
		s.Heal(cloud, s.sites)
		throughout(time.Minute, func() { s.wantMutual(0, isAlive, s.sites...) })
		s.awaitAgreement(spreadTime, s.all(cloud[1])...)
	})
}

// A follower remembers an offline site across restarts, even if they never connected. The site must still block a
// rotation, and be removable by name.
func TestFollowerRemembersOfflineSite(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		site, offline := s.sites[0], s.sites[1]
		offline.Stop()
		for range 2 {
			site.Crash()
			site = site.Restart()
			s.want(time.Minute, s.hub, isFollowed, site)
			if m, _ := site.Member(offline); m.Name != offline.Name || m.Verified || isAlive(m) {
				t.Fatalf("after a restart, the offline site is %+v; want it listed by name, unverified and not alive", m)
			}
		}
	})
}

// A hub delivers a burst of broadcasts to many sites without loss. If all sites miss an update, it resynchronises
// them in parallel.
func TestHubKeepsManySitesInformed(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		const messages = 40
		sites := 5
		if scope.IsFullSize(t) {
			sites = 30
		}

		var heard atomic.Int32
		o := joining(s.hub)
		o.OnBroadcast = func([]byte) { heard.Add(1) }
		for i := range sites {
			s.sites = append(s.sites, s.startSite(fmt.Sprint("more", i), o))
		}
		time.Sleep(15 * time.Second)

		for i := range messages {
			s.hub.Broadcast(fmt.Sprint(i), fmt.Appendf(nil, "%900d", i))
		}
		time.Sleep(time.Second)
		if int(heard.Load()) != sites*messages {
			t.Errorf("%d of %d messages arrived", heard.Load(), sites*messages)
		}

		for _, site := range s.sites {
			s.SetDirection(s.hub, site, meshtest.Link{Delay: lan.Delay, MTU: 250}) // drops records, but lets probes through
		}
		late := s.start("late", joining(s.hub))
		time.Sleep(time.Second)
		for _, site := range s.sites {
			s.SetDirection(s.hub, site, lan)
		}
		s.want(0, late, isUnlisted, s.sites...)

		time.Sleep(40 * time.Second)
		s.want(0, late, isAlive, s.sites...)
	})
}

func TestHubKeepsManySitesInformedAtFullSize(t *testing.T) { TestHubKeepsManySitesInformed(t) }
