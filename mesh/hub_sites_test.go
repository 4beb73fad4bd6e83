package mesh_test

import (
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

// One site has two followers, and a host without internet access that needs them as relays.
func TestHubWithSeveralHostsPerSite(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		o := joining(s.hub)
		o.NAT.LAN = "plant"
		a := s.startSite("a", o)
		o.Join = []*meshtest.Node{s.hub, a} // the simulated network has no LAN discovery
		b := s.startSite("b", o)
		o.Join = []*meshtest.Node{a}
		inner := s.startSite("inner", o, s.all()...)

		s.awaitAgreement(time.Minute, s.all(a, b, inner)...)
		throughout(2*time.Minute, func() { s.want(0, inner, isDistant, s.sites...) })
		s.wantMutual(0, isNear, a, b, inner)
		s.wantFollowers(0, s.hub, a, s.sites[0])
		s.wantStream(s.hub, inner)

		conn := echoStream(t, a, b)
		s.hub.Crash()
		throughout(time.Minute, func() { roundTrip(t, conn, 1); s.wantMutual(0, isNear, a, b, inner) })
		b.Crash()
		s.want(time.Minute, b, isDead, a)

		// The inner host follows no hub, so it marks the other sites as dead. The followers must not adopt that
		// view.
		s.want(10*time.Minute, s.sites[0], isDead, inner)
		followers := slices.Concat(s.sites, []*meshtest.Node{a})
		s.wantMutual(0, isUncertain, followers...)
		s.hub = s.hub.Restart()
		throughout(time.Minute, func() { s.wantMutual(0, isAlive, followers...) })
		s.awaitAgreement(time.Minute, s.all(a, inner)...)
	})
}

func TestHubWithKubeSpan(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		o := joining(s.hub)
		o.KubeSpan = s.KubeSpan()
		a, b := s.start("a", o), s.start("b", o)
		isInSpan := func(m mesh.Member) bool { return isNear(m) && m.Path == "kubespan" }
		s.wantMutual(time.Minute, isInSpan, a, b)
		s.wantFollowers(10*time.Second, s.hub, a, s.sites[0])
		s.hub.Crash()
		throughout(90*time.Second, func() { s.wantMutual(0, isInSpan, a, b) })
		s.wantStream(a, b)
	})
}

func TestHubOverWebSocket(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &proxy{accepted: make(chan net.Conn), open: map[net.Conn]bool{}}
		s := newStar(t, meshtest.Symmetric, meshtest.Options{WebSocket: mesh.WebSocket{Listener: p.listen(), URL: hubURL}})
		o := meshtest.Options{JoinAddress: []string{hubURL}, WebSocket: mesh.WebSocket{Dial: p.dial}}
		a, b := s.startSite("a", o, s.all()...), s.startSite("b", o, s.all()...)

		s.wantFollowers(10*time.Second, s.hub, a, b, s.sites[0])
		throughout(2*time.Minute, func() { s.wantFollowers(0, s.hub, a, b, s.sites[0]) })
		s.want(0, s.hub, func(m mesh.Member) bool { return m.Path == "websocket" }, a, b)
		s.wantStream(a, b)
		s.wantStream(s.sites[0], a)

		s.hub.Crash()
		s.wantMutual(time.Minute, isUncertain, a, b)
		s.hub = s.start("hub", meshtest.Options{
			Hub: true, Addr: s.hub.Addr, StateDir: s.hub.Dir, WebSocket: mesh.WebSocket{Listener: p.listen(), URL: hubURL},
		})
		s.wantFollowers(time.Minute, s.hub, a, b)
		s.wantStream(b, s.sites[1]) // use a new pair, since a connection from before the outage would be replaced and lose its streams
	})
}

// A clone of a host starts at a different site. It must yield while the original runs, and take over when the
// original crashes.
func TestHubWithClone(t *testing.T) {
	for name, outage := range map[string]time.Duration{"hub on": 0, "hub off at first": time.Minute} {
		t.Run(name, func(t *testing.T) {
			inStar(t, meshtest.Cone, func(t *testing.T, s *star) {
				c := &cloneFixture{t: t, server: s.sites[0], shed: s.sites[1]}
				conn, err := c.server.Dial(t.Context(), c.serve(c.shed).Self(), "chat/1")
				if err != nil {
					t.Fatal(err)
				}
				defer conn.Close()

				wantOriginal := func() {
					if got := responder(conn); got != markOf(c.shed) {
						t.Fatalf("host %d responds, want %d", got, markOf(c.shed))
					}
				}
				throughout(10*time.Second, wantOriginal)

				if outage > 0 {
					s.hub.Crash()
				}
				o := joining(s.hub)
				o.StateDir = c.disk()
				clone := c.serve(s.startSite(c.shed.Name, o))
				if outage > 0 {
					throughout(outage, wantOriginal)
					s.hub = s.hub.Restart()
				}

				throughout(time.Minute, wantOriginal)
				if !yielded(clone) || yielded(c.shed) || !listClones(s.all(), clone)() {
					t.Fatalf("yielded: clone %v, original %v; a site lists the clones %v; want only the clone to yield, and to be listed everywhere", yielded(clone), yielded(c.shed), s.sites[3].Copies())
				}

				c.shed.Crash()
				// The clone sees the last response up to 4 s late, waits 20 s, probes for 1.5 s, and then joins.
				s.WaitFor(27*time.Second, "the copy to take over", c.reaches(clone))
			})
		})
	}
}

// A host without internet access cannot reach the other sites. It may suspect each site once on first learning of
// it. After that, it may do so only once per ping interval, because every refutation is flooded to all sites.
func TestHubWithUnreachableStrangers(t *testing.T) {
	inStar(t, meshtest.Symmetric, func(t *testing.T, s *star) {
		o := joining(s.hub)
		o.NAT.LAN = "plant"
		o.Join = []*meshtest.Node{s.startSite("a", o)}
		s.startSite("inner", o, s.all()...)

		records := func() (sum uint64) {
			for _, site := range s.sites {
				sum += site.Status().Sequence
			}
			return sum
		}

		time.Sleep(time.Minute)
		const length, pingInterval = 3 * time.Minute, 5 * time.Second
		before := records()
		time.Sleep(length)
		if added := records() - before; added > uint64(length/pingInterval) {
			t.Errorf("the sites published %d records in %v, want at most one every %v", added, length, pingInterval)
		}
	})
}
