package quicnet_test

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/quicnet"
)

// keptPair starts two nodes whose kept connection has been idle for ten minutes.
func keptPair(t *testing.T) (*memnet.Hub, *node, *node) {
	t.Helper()
	hub, a, b := startPair(t)
	if err := a.Connect(t.Context(), b.id); err != nil {
		t.Fatal(err)
	}
	time.Sleep(10 * time.Minute)
	wantConnections(t, 1, a, b)
	return hub, a, b
}

func wantConnections(t *testing.T, want int, nodes ...*node) {
	t.Helper()
	for _, n := range nodes {
		if have := n.Connections(); len(have) != want {
			t.Fatalf("%v has the connections %+v, want %d", n.id.Short(), have, want)
		}
	}
}

// echoTime returns how long it takes to open a stream and receive an echo.
func echoTime(t *testing.T, from, to *node) time.Duration {
	t.Helper()
	began := time.Now()
	c := dial(t, from, to)
	defer c.Close()
	roundTrip(t, c, "hello")
	return time.Since(began)
}

func TestWhichConnectionsAreKept(t *testing.T) {
	for name, test := range map[string]struct {
		kept        []string
		connections int
	}{
		"a kept protocol":  {[]string{"echo"}, 1},
		"another protocol": {[]string{"sink"}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				hub, ids := memnet.New(memnet.Config{Link: memnet.Link{Delay: oneWay}}), identities(t, 2)
				keep := func(c *quicnet.Config) { c.KeptProtocols = test.kept }
				a := start(t, hub, ids[0], ids[0].ID(), keep)
				b := start(t, hub, ids[1], ids[1].ID(), keep)

				echoTime(t, a, b)
				time.Sleep(5 * time.Second)
				sent := hub.Stats().Sent // an idle connection sends nothing, even when it expires
				time.Sleep(29 * time.Second)
				wantConnections(t, test.connections, a, b)

				if test.connections > 0 {
					_ = a.Connect(t.Context(), b.id)
					a.DetectLoss(b.id, "sink")
				}
				time.Sleep(20 * time.Hour)
				if n := hub.Stats().Sent - sent; n > 0 || a.RoundTrip(b.id) != 0 {
					t.Errorf("while idle, %d packets were sent and RoundTrip = %v; want 0 for both", n, a.RoundTrip(b.id))
				}

				if took, want := echoTime(t, b, a), time.Duration(4-2*test.connections)*oneWay; took != want {
					t.Errorf("an echo takes %v, want %v", took, want)
				}
			})
		})
	}
}

func TestKeptConnectionEndsAfterADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		_, a, b := keptPair(t)
		time.Sleep(24 * time.Hour)
		wantConnections(t, 0, a, b)
		if err := a.Connect(t.Context(), b.id); err != nil {
			t.Fatal(err)
		}
		wantConnections(t, 1, a)
	})
}

// A kept connection survives an outage only if it is idle. One with an open stream or unacknowledged data must
// time out. Otherwise it would block its reader, or retransmit for a day.
func TestKeptConnectionThatWaitsEndsInACut(t *testing.T) {
	for _, isClosed := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			hub, a, b := keptPair(t)
			hub.Cut([]net.Addr{memnet.AddrOf(a.id)}, []net.Addr{memnet.AddrOf(b.id)})
			c := dial(t, a, b)
			defer c.Close()
			if _, err := c.Write([]byte("unlock")); err != nil {
				t.Fatal(err)
			}
			if isClosed {
				c.Close()
			}
			time.Sleep(26 * time.Second)
			wantConnections(t, 1, a)
			time.Sleep(5 * time.Second)
			wantConnections(t, 0, a)
		})
	}
}

// A stream that arrives more than 15 s late is refused. Such delays happen when WireGuard queues packets during a
// handshake, or a proxy buffers a WebSocket.
func TestHeldUpStreamIsRefused(t *testing.T) {
	for delay, arrives := range map[time.Duration]bool{13 * time.Second: true, 17 * time.Second: false, 10 * time.Minute: false} {
		synctest.Test(t, func(t *testing.T) {
			hub, a, b := keptPair(t)
			hub.SetLink(memnet.AddrOf(a.id), memnet.AddrOf(b.id), memnet.Link{Delay: delay})
			c, err := a.Dial(t.Context(), b.id, "sink")
			if err != nil {
				t.Fatal(err)
			}
			_, _ = c.Write([]byte("reset"))
			c.Close()

			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			late, _, err := b.Accept(ctx, "sink")
			if err == nil {
				late.Close()
			}
			if (err == nil) != arrives {
				t.Errorf("after a delay of %v, Accept = %v, want success: %v", delay, err, arrives)
			}
		})
	}
}

func TestConnectTriesOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, a, b := startPair(t)
		one, other := []net.Addr{memnet.AddrOf(a.id)}, []net.Addr{memnet.AddrOf(b.id)}
		hub.Cut(one, other)
		if _, is := errors.AsType[*quicnet.HandshakeError](a.Connect(t.Context(), b.id)); !is {
			t.Error("Connect during the outage did not return a HandshakeError")
		}
		hub.Heal(one, other)
		_ = a.Connect(t.Context(), b.id)
		wantConnections(t, 0, a)
		a.RenewOlder(b.id, time.Second)
		_ = a.Connect(t.Context(), b.id)
		wantConnections(t, 1, a)
	})
}
