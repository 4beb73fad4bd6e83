package mesh_test

import (
	"fmt"
	"net/netip"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// star is a hub with four sites behind NAT. The first site is the administrator.
type star struct {
	*meshtest.Network
	t     *testing.T
	nat   meshtest.NATKind
	hub   *meshtest.Node
	sites []*meshtest.Node
	admin atomic.Pointer[identity.NodeID]
	hosts byte // number of private addresses assigned so far
}

// inStar runs a test in virtual time, once all sites follow the hub.
func inStar(t *testing.T, nat meshtest.NATKind, test func(*testing.T, *star)) {
	synctest.Test(t, func(t *testing.T) { test(t, newStar(t, nat, meshtest.Options{})) })
}

func newStar(t *testing.T, nat meshtest.NATKind, hub meshtest.Options) *star {
	s := &star{Network: newNetwork(t, lan), t: t, nat: nat}
	s.admin.Store(new(identity.NodeID))
	hub.Hub = true
	s.hub = s.start("hub", hub)
	for i := range 4 {
		s.sites = append(s.sites, s.startSite(fmt.Sprint("site", i), joining(s.hub)))
	}
	s.admin.Store(new(s.sites[0].Self()))
	time.Sleep(15 * time.Second) // the sites publish their relays
	s.awaitAgreement(30*time.Second, s.all()...)
	s.wantFollowers(0, s.hub, s.sites...)
	return s
}

func joining(nodes ...*meshtest.Node) meshtest.Options { return meshtest.Options{Join: nodes} }

func (s *star) start(name string, o meshtest.Options) *meshtest.Node {
	o.Protocols, o.PassThrough = []string{"chat/1"}, true
	o.Admins = func() []identity.NodeID { return []identity.NodeID{*s.admin.Load()} }
	return s.Start(name, o)
}

// startSite starts a host behind NAT, which cannot exchange datagrams with the blocked ones.
func (s *star) startSite(name string, o meshtest.Options, blocked ...*meshtest.Node) *meshtest.Node {
	s.hosts++
	o.Addr = netip.AddrPortFrom(netip.AddrFrom4([4]byte{10, 0, 0, s.hosts}), mesh.DefaultPort)
	o.NAT.Kind, o.NAT.Timeout = s.nat, 2*time.Minute
	for _, other := range blocked {
		s.CutAddrs(o.Addr, other.Addr)
	}
	return s.start(name, o)
}

// all returns the hub, the sites and the given additional hosts.
func (s *star) all(more ...*meshtest.Node) []*meshtest.Node {
	return slices.Concat([]*meshtest.Node{s.hub}, s.sites, more)
}

// disconnect takes a host's link down.
func (s *star) disconnect(n *meshtest.Node) (reconnect func()) {
	link := s.Line(n.Addr)
	link.Set(meshtest.Shape{Loss: 1})
	return func() { link.Set(meshtest.Shape{}) }
}

// spreadTime is how long a new record needs to reach all hosts. A site behind NAT can learn of a new address at any moment.
const spreadTime = 2 * time.Second

func (s *star) awaitAgreement(limit time.Duration, nodes ...*meshtest.Node) {
	s.t.Helper()
	s.t.Logf("all agree after %v", until(s.t, limit, "all to agree", func() string { return disagreement(nodes) }))
}

// memberCheck is a condition on one host's view of another member.
type memberCheck func(mesh.Member) bool

func isFollowed(m mesh.Member) bool  { return m.Followed && m.State == mesh.Alive }
func isDistant(m mesh.Member) bool   { return m.Distant && !m.Uncertain && m.State == mesh.Alive }
func isNear(m mesh.Member) bool      { return !m.Distant && !m.Followed && m.State == mesh.Alive }
func isUncertain(m mesh.Member) bool { return m.Uncertain && m.State == mesh.Alive }
func isAlive(m mesh.Member) bool     { return m.State == mesh.Alive }
func isDead(m mesh.Member) bool      { return m.State == mesh.Dead }
func hasLeft(m mesh.Member) bool     { return m.State == mesh.Left }
func isUnlisted(m mesh.Member) bool  { return m.ID.IsZero() }

// want waits until check holds for the subject as each viewer sees it. With a limit of 0, it checks only once.
func (s *star) want(limit time.Duration, subject *meshtest.Node, check memberCheck, viewers ...*meshtest.Node) {
	s.t.Helper()
	took := until(s.t, limit, "the state of "+subject.Name, func() string {
		for _, viewer := range viewers {
			if m, _ := viewer.Member(subject); viewer != subject && !check(m) {
				return fmt.Sprintf("%s has %+v", viewer.Name, m)
			}
		}
		return ""
	})
	if took > 0 {
		s.t.Logf("%s is as expected after %v", subject.Name, took)
	}
}

// wantMutual calls want for each pair of hosts.
func (s *star) wantMutual(limit time.Duration, check memberCheck, nodes ...*meshtest.Node) {
	s.t.Helper()
	deadline := time.Now().Add(limit)
	for _, n := range nodes {
		s.want(time.Until(deadline), n, check, nodes...)
	}
}

// wantFollowers waits until the sites follow the hub and treat each other as distant members.
func (s *star) wantFollowers(limit time.Duration, hub *meshtest.Node, sites ...*meshtest.Node) {
	s.t.Helper()
	deadline := time.Now().Add(limit)
	s.want(limit, hub, isFollowed, sites...)
	s.wantMutual(time.Until(deadline), isDistant, sites...)
}

// wantStream checks that a new stream delivers its first byte promptly.
func (s *star) wantStream(from, to *meshtest.Node) {
	s.t.Helper()
	if took := timeFirstByte(s.t, from, to); took > 5*time.Second {
		s.t.Errorf("the first byte from %s to %s took %v, want at most 5s", from.Name, to.Name, took)
	}
}

// remove makes the administrator remove a host.
func (s *star) remove(n *meshtest.Node) {
	s.t.Helper()
	if _, err := s.sites[0].Remove(n.Self(), n.Name); err != nil {
		s.t.Fatal(err)
	}
}

// throughout calls check once a second for the given duration.
func throughout(length time.Duration, check func()) {
	for range length / time.Second {
		time.Sleep(time.Second)
		check()
	}
}
