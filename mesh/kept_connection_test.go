package mesh_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
)

var distant = meshtest.Link{Delay: 50 * time.Millisecond}

// connected starts two nodes whose kept connection has been idle for two minutes.
func connected(t *testing.T, o meshtest.Options) (net *meshtest.Network, desk, shed *meshtest.Node) {
	t.Helper()
	net, o.Protocols = newNetwork(t, distant), []string{"chat/1"}
	nodes := start(net, o, "desk", "shed")
	time.Sleep(5 * time.Second) // both sides dialed during the join, so let the extra connection close
	if err := nodes[0].Connect(t.Context(), nodes[1].Self()); err != nil {
		t.Fatal(err)
	}
	time.Sleep(2 * time.Minute)
	return net, nodes[0], nodes[1]
}

func TestWhatEndsAKeptConnection(t *testing.T) {
	for _, cause := range []string{"nothing", "a metered line", "a rotation", "a removal", "a restart"} {
		t.Run(cause, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				net, desk, shed := connected(t, meshtest.Options{Metered: cause == "a metered line"})
				switch cause {
				case "a rotation":
					rotate(t, net, desk, mesh.RotateOptions{})
				case "a removal":
					if _, err := desk.Remove(shed.Self(), "shed"); err != nil {
						t.Fatal(err)
					}
				case "a restart": // the member restarts after its idle WireGuard peer was removed, as in a large cluster
					desk.RemoveIdlePeers()
					desk.SeeNewKey(shed.Self())
				}
				time.Sleep(90 * time.Second)

				// Dialing takes no virtual time if the connection still exists.
				began := time.Now()
				conn, err := desk.DialUnchecked(t.Context(), shed.Self(), "chat/1")
				if err == nil {
					conn.Close()
				}
				if isKept := err == nil && time.Since(began) == 0; isKept != (cause == "nothing" || cause == "a rotation") {
					t.Errorf("connection kept = %v, want %v (the dial took %v, error: %v)", isKept, !isKept, time.Since(began), err)
				}
			})
		})
	}
}

// The receiving side of an idle kept connection does not notice an outage. A stream that was opened during the
// outage must still not be delivered afterwards.
func TestKeptConnectionDeliversNothingAfterACut(t *testing.T) {
	for _, cut := range []time.Duration{20 * time.Second, time.Minute, 10 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			net, desk, shed := connected(t, meshtest.Options{})
			desk.RemoveIdlePeers() // without keys, WireGuard holds packets back
			net.SetLink(desk, shed, meshtest.Link{Loss: 1})

			conn, err := desk.Dial(t.Context(), shed.Self(), "chat/1")
			if err != nil {
				t.Fatal(err)
			}
			_, _ = conn.Write([]byte("unlock"))
			conn.Close()

			time.Sleep(cut)
			net.SetLink(desk, shed, distant)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if late, _, err := shed.Accept(ctx, "chat/1"); err == nil {
				late.Close()
				t.Errorf("the stream has arrived after a cut of %v", cut)
			}
			timeFirstByte(t, desk, shed)
		})
	}
}

// When a path comes back after an outage, the kept connection is replaced. The first stream must wait for the new
// connection instead of failing.
func TestFirstStreamAfterACut(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net, desk, shed := connected(t, meshtest.Options{})
		net.SetLink(desk, shed, meshtest.Link{Loss: 1})
		time.Sleep(12 * time.Minute) // outlast the send pause that lets bad NAT entries expire
		net.SetLink(desk, shed, distant)
		if err := desk.Ping(t.Context(), shed.Self(), 1, 0, func(mesh.Pong) bool { return true }); err != nil {
			t.Error(err)
		}
	})
}
