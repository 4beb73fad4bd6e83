package gossip_test

import (
	"bytes"
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
)

// capture collects bytes from several goroutines.
type capture struct {
	mu  sync.Mutex
	all []byte
}

func (c *capture) add(p []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.all = append(c.all, p...)
}

// wantHidden checks that the capture is long enough to hold plain, but does not contain it.
func (c *capture) wantHidden(t *testing.T, what string, plain []byte) {
	t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()

	if len(c.all) < len(plain) {
		t.Errorf("%s: captured %d bytes, want at least %d", what, len(c.all), len(plain))
	}
	if bytes.Contains(c.all, plain) {
		t.Errorf("%s was sent in clear, want it encrypted", what)
	}
}

type capturedPackets struct {
	net.PacketConn
	sent *capture
}

func (c capturedPackets) WriteTo(p []byte, to net.Addr) (int, error) {
	c.sent.add(p)
	return c.PacketConn.WriteTo(p, to)
}

type capturedStream struct {
	net.Conn
	sent, received *capture
}

func (c capturedStream) Write(p []byte) (int, error) {
	c.sent.add(p)
	return c.Conn.Write(p)
}

func (c capturedStream) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.add(p[:n])
	return n, err
}

// Two members exchange their records over a stream, and one broadcasts a message in packets. None of these may be
// readable where gossip passes them to the lower layers, whose own encryption would hide a failure here.
func TestGossipIsEncrypted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var packets, sent, received capture
		c := newCluster(t, lan)
		member := c.start(0, 1, nil)
		joiner := c.start(1, 1, func(cfg *gossip.Config) {
			cfg.Packets = capturedPackets{cfg.Packets, &packets}
			dial := cfg.DialStream
			cfg.DialStream = func(ctx context.Context, id identity.NodeID) (net.Conn, error) {
				conn, err := dial(ctx, id)
				if err != nil {
					return nil, err
				}
				return capturedStream{conn, &sent, &received}, nil
			}
		})

		if err := joiner.Join(t.Context(), member.id); err != nil {
			t.Fatal(err)
		}
		within(t, 20*time.Second, "the members know each other", allAlive(c.nodes))

		const message = "garage-lock is available"
		if err := joiner.Broadcast("device", []byte(message)); err != nil {
			t.Fatal(err)
		}
		within(t, 20*time.Second, "the broadcast arrives", func() bool { return member.got(message) > 0 })

		packets.wantHidden(t, "the broadcast", []byte(message))
		sent.wantHidden(t, "the joiner's record", joiner.ownMeta())
		received.wantHidden(t, "the member's record", member.ownMeta())
	})
}
