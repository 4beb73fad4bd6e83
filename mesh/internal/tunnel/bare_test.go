package tunnel_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"testing"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
	"github.com/serialspan/serialspan/mesh/internal/underlay"
	"github.com/serialspan/serialspan/tests/need"
	"github.com/serialspan/serialspan/tests/wait"
)

// bareNode is a tunnel on a real socket.
type bareNode struct {
	*tunnel.Tunnel
	socket *underlay.Socket
	at     netip.AddrPort // the node's address on ::1
	got    chan string    // each delivered datagram, or "control" for a control datagram
}

func newBareNode(t *testing.T, n byte) *bareNode {
	t.Helper()
	need.IPv6(t)
	socket, err := underlay.Listen(":0")
	if err != nil {
		t.Fatal(err)
	}

	b := &bareNode{socket: socket, at: netip.AddrPortFrom(netip.IPv6Loopback(), socket.LocalAddr().Port()), got: make(chan string, 100)}
	private, err := identity.NewWireGuardPrivate()
	if err != nil {
		t.Fatal(err)
	}
	b.Tunnel = tunnel.New(tunnel.Config{
		Self: identity.NodeID{n}, Private: private, Socket: socket,
		Deliver: func(from identity.NodeID, kind byte, payload []byte) {
			b.got <- fmt.Sprintf("%d %d %s", from[0], kind, payload)
		},
		Control: func([]byte, netip.AddrPort, netip.Addr, int) { b.got <- "control" },
	})

	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() { done <- b.Run(ctx) }()
	t.Cleanup(func() {
		cancel()
		if err := wait.Receive(t, "the goroutine to end", done); err != nil {
			t.Error(err)
		}
		socket.Close()
	})
	return b
}

// Bare datagrams, which skip WireGuard, are accepted only on the KubeSpan interface, at our KubeSpan address, and
// from a known member. The loopback interface stands in for KubeSpan.
func TestBare(t *testing.T) {
	lo, err := net.InterfaceByName("lo")
	if err != nil {
		t.Fatal(err)
	}

	us, other := newBareNode(t, 1), newBareNode(t, 2)
	member := identity.NodeID{2}
	key, err := identity.NewWireGuardPrivate()
	if err != nil {
		t.Fatal(err)
	}
	if err := other.SetPeer(identity.NodeID{1}, key.Public()); err != nil {
		t.Fatal(err)
	}
	other.SetKubeSpan(lo.Index, netip.IPv6Loopback())
	other.SetRoute(identity.NodeID{1}, peering.Route{Remote: us.at, KubeSpan: true})

	for _, row := range []struct {
		name             string
		link             int
		addr             netip.Addr
		known            bool
		refused, unknown uint64
	}{
		{"no KubeSpan", 0, netip.Addr{}, true, 1, 0},
		{"another interface", lo.Index + 1, us.at.Addr(), true, 1, 0},
		{"another address", lo.Index, netip.MustParseAddr("fd7f:175a:b97c:5602::1"), true, 1, 0},
		{"from nobody known", lo.Index, us.at.Addr(), false, 0, 1},
		{"as it should be", lo.Index, us.at.Addr(), true, 0, 0},
		{"known no more", lo.Index, us.at.Addr(), false, 0, 1},
	} {
		t.Run(row.name, func(t *testing.T) {
			us.SetKubeSpan(row.link, row.addr)
			us.SetKubeSpanAddr(member, other.at)
			if !row.known {
				us.RemoveKubeSpanAddr(member)
			}

			refused, unknown := us.Stats().BareRefused.Load(), us.Stats().BareUnknown.Load()
			if err := other.Send(identity.NodeID{1}, 2, []byte("hello")); err != nil {
				t.Fatal(err)
			}
			// The next datagram on the same socket shows that the first one was handled.
			if err := other.socket.WriteTo([]byte{99}, us.at, netip.Addr{}); err != nil {
				t.Fatal(err)
			}

			if text := wait.Receive(t, "a datagram", us.got); text == "control" {
				if row.refused+row.unknown == 0 {
					t.Error("the datagram was dropped, want it delivered")
				}
			} else if text != "2 2 hello" || row.refused+row.unknown > 0 || wait.Receive(t, "a datagram", us.got) != "control" {
				t.Errorf("delivered %q, want \"2 2 hello\" once if the datagram is valid, and otherwise nothing", text)
			}

			refused, unknown = us.Stats().BareRefused.Load()-refused, us.Stats().BareUnknown.Load()-unknown
			if refused != row.refused || unknown != row.unknown {
				t.Errorf("counted %d refused, %d unknown; want %d and %d", refused, unknown, row.refused, row.unknown)
			}
		})
	}
}

// TestBareGolden pins the format of a bare datagram. Changing it would break compatibility with older releases.
func TestBareGolden(t *testing.T) {
	us := newBareNode(t, 1)
	other, err := underlay.Listen("[::1]:0")
	if err != nil {
		t.Fatal(err)
	}
	defer other.Close()

	key, err := identity.NewWireGuardPrivate()
	if err != nil {
		t.Fatal(err)
	}
	member := identity.NodeID{2}
	if err := us.SetPeer(member, key.Public()); err != nil {
		t.Fatal(err)
	}
	us.SetKubeSpan(1, netip.IPv6Loopback())
	us.SetRoute(member, peering.Route{Remote: other.LocalAddr(), KubeSpan: true})

	if err := us.Send(member, 2, []byte("hello")); err != nil {
		t.Fatal(err)
	}

	other.SetReadDeadline(time.Now().Add(wait.Limit))
	buf := make([]byte, 100)
	n, from, _, _, err := other.ReadFrom(buf)
	want, _ := os.ReadFile("testdata/bare.hex")
	if err != nil || from != us.at || fmt.Sprintf("%x\n", buf[:n]) != string(want) {
		t.Errorf("read %x from %v, %v; want %s from %v", buf[:n], from, err, want, us.at)
	}

	if err := us.Send(member, 2, make([]byte, tunnel.MaxPayload+1)); !errors.Is(err, tunnel.ErrTooLong) {
		t.Errorf("Send of an oversized payload = %v, want ErrTooLong", err)
	}
}
