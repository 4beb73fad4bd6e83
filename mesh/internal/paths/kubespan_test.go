package paths_test

import (
	"context"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/kubespan"
	"github.com/serialspan/serialspan/tests/seeds"
)

// span is a fake source of a node's KubeSpan state.
type span struct {
	state   atomic.Pointer[kubespan.State]
	changes chan struct{}
}

func (s *span) Changes() <-chan struct{}      { return s.changes }
func (s *span) Run(ctx context.Context) error { <-ctx.Done(); return nil }

func (s *span) State() kubespan.State {
	if state := s.state.Load(); state != nil {
		return *state
	}
	return kubespan.State{}
}

// enter sets or replaces the node's KubeSpan address.
func (n *node) enter(host string) {
	addr := netip.MustParseAddr("fd7f:175a:b97c:5602::" + host)
	n.socket.SetOverlay(addr)
	n.span.state.Store(&kubespan.State{Present: true, Address: addr, Prefix: netip.PrefixFrom(addr, 64).Masked(), Link: memnet.OverlayLink})
	n.span.changes <- struct{}{}
	synctest.Wait()
}

// onKubeSpan returns two nodes that can reach each other only through KubeSpan. This keeps probes on other routes
// from making the path suspect.
func onKubeSpan(t *testing.T) (a, b *node) {
	cryptotest.SetGlobalRandom(t, seeds.One(t))
	hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: delay}})
	nodes := start(t, hub, 2)
	a, b = nodes[0], nodes[1]
	hub.Cut([]net.Addr{memnet.UDPAddr(a.socket.LocalAddr())}, []net.Addr{memnet.UDPAddr(b.socket.LocalAddr())})
	a.enter("1")
	b.enter("2")
	if silent := a.Ask(t.Context(), []identity.NodeID{b.id.ID()}); len(silent) > 0 {
		t.Fatal("the member does not respond over KubeSpan")
	}
	time.Sleep(2 * time.Second)
	if one, other := a.Status(b.id.ID()).Path, b.Status(a.id.ID()).Path; one != "kubespan" || other != "kubespan" {
		t.Fatalf("the paths are %q and %q, want kubespan for both", one, other)
	}
	return a, b
}

// A node whose KubeSpan address changes keeps its paths, but has to verify the members' addresses again. It must
// then receive their datagrams.
func TestKubeSpanNewAddressReceives(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := onKubeSpan(t)
		b.enter("3")
		a.Ask(t.Context(), []identity.NodeID{b.id.ID()}) // without a path, WireGuard would carry the datagram
		if !a.sends(b, 10*delay) {
			t.Errorf("nothing arrives on path %q: %+v", a.Status(b.id.ID()).Path, b.Counters())
		}
	})
}

// A node sends the record with its new KubeSpan address from that address. Members must therefore accept its
// datagrams before they have the record.
func TestKubeSpanNewAddressSendsBeforeItsRecord(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := onKubeSpan(t)
		b.others = nil
		b.enter("3")
		if !b.sends(a, 10*delay) {
			t.Errorf("nothing arrives on path %q: %+v", b.Status(a.id.ID()).Path, a.Counters())
		}
	})
}

// An idle member changes its key. The other node keeps its path to that member, but must verify the member's KubeSpan
// address again before it accepts data. The member's next probe must be enough for that.
func TestKubeSpanProbeProvesItsSender(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := onKubeSpan(t)
		a.RemoveIdle(0)
		b.private = b.newKey()
		b.Rekey(b.private, 1)
		b.publish()
		b.Check(a.id.ID())
		if !b.sends(a, 10*delay) {
			t.Errorf("nothing arrives on path %q: %+v", b.Status(a.id.ID()).Path, a.Counters())
		}
	})
}
