package memwg_test

import (
	"context"
	"fmt"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/mesh/internal/memwg"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/tunnel"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// step is one action by one of the two members.
type step struct {
	by    int           // 0 for the member with the smaller NodeID, 1 for the other
	bytes int           // payload size to send, 0 to start a handshake, or newKey to change the key
	pause time.Duration // how long to wait after the step
}

const newKey = -1

// observe runs the steps on two members. It returns a log of each delivery with its time, and of both members'
// traffic counters after each step.
func observe(t *testing.T, newDevice tunnel.NewDevice, steps []step) (seen []string) {
	synctest.Test(t, func(t *testing.T) {
		hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: 10 * time.Millisecond}})
		start := time.Now()
		ids := [2]identity.NodeID{{1}, {2}}
		var (
			tunnels [2]*tunnel.Tunnel
			sockets [2]*memnet.UDP
			arrived = make(chan string, 100)
			ended   = make(chan error, 2)
		)
		ctx, cancel := context.WithCancel(t.Context())

		draw := func() identity.WireGuardPrivate {
			private, err := identity.NewWireGuardPrivate()
			if err != nil {
				t.Fatal(err)
			}
			return private
		}
		meet := func(i int, key identity.WireGuardKey) {
			if err := tunnels[1-i].SetPeer(ids[i], key); err != nil {
				t.Error(err)
			}
		}

		keys := [2]identity.WireGuardPrivate{draw(), draw()}
		addr := func(i int) netip.AddrPort {
			return netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}), 51821)
		}
		for i := range ids {
			sockets[i] = hub.UDP(addr(i))
			tunnels[i] = tunnel.New(tunnel.Config{
				Self: ids[i], Private: keys[i], Socket: sockets[i], NewDevice: newDevice,
				Deliver: func(_ identity.NodeID, kind byte, payload []byte) {
					arrived <- fmt.Sprintf("%d gets %d bytes of kind %d after %v", i, len(payload), kind, time.Since(start))
				},
			})
			go func() { ended <- tunnels[i].Run(ctx) }()
		}
		synctest.Wait()

		for i := range ids {
			meet(i, keys[i].Public())
		}
		for i := range ids {
			tunnels[i].SetRoute(ids[1-i], peering.Route{Remote: addr(1 - i)})
		}

		for _, s := range steps {
			var err error
			switch {
			case s.bytes > 0:
				err = tunnels[s.by].Send(ids[1-s.by], 7, make([]byte, s.bytes))
			case s.bytes == newKey:
				private := draw()
				err = tunnels[s.by].Rekey(private)
				meet(s.by, private.Public())
			default:
				tunnels[s.by].Initiate(ids[1-s.by])
			}
			if err != nil {
				t.Error(err)
			}

			time.Sleep(s.pause)
			synctest.Wait()
			for len(arrived) > 0 {
				seen = append(seen, <-arrived)
			}
			seen = append(seen, fmt.Sprintf("sent after %v: %v and %v", time.Since(start), sockets[0].SentByType(), sockets[1].SentByType()))
		}

		cancel()
		for range ids {
			if err := <-ended; err != nil {
				t.Error(err)
			}
		}
	})
	return seen
}

// The fake Device must produce the same network traffic and the same deliveries as wireguard-go.
func TestAsWireGuard(t *testing.T) {
	for name, steps := range map[string][]step{
		"the smaller begins":        {{0, 5, time.Second}, {1, 1200, time.Second}, {0, tunnel.MaxPayload, 12 * time.Second}},
		"the larger begins":         {{1, 5, 0}, {0, 0, time.Second}, {1, 5, 12 * time.Second}},
		"the larger gets no answer": {{1, 5, 12 * time.Second}},
		"only one sends":            {{0, 5, 6 * time.Second}, {0, 5, 5 * time.Second}, {0, 5, 12 * time.Second}},
		"an old session":            {{0, 5, 130 * time.Second}, {1, 5, 3 * time.Second}, {0, 5, time.Second}, {1, 5, 12 * time.Second}},
		"a session too old":         {{0, 5, 190 * time.Second}, {0, 5, 12 * time.Second}},
		"a new key":                 {{0, 5, time.Second}, {1, 5, 0}, {0, newKey, time.Second}, {0, 5, time.Second}, {1, newKey, time.Second}, {0, 5, 12 * time.Second}},
	} {
		t.Run(name, func(t *testing.T) {
			want, got := observe(t, nil, steps), observe(t, memwg.New, steps)
			if !slices.Equal(got, want) {
				t.Errorf("got\n%q\nwant as wireguard-go\n%q", got, want)
			}
		})
	}
}
