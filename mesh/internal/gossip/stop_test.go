package gossip_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/gossip"
)

// Outstanding probes of unreachable members must not delay shutdown.
func TestStopIsQuick(t *testing.T) {
	for _, wait := range []time.Duration{0, 5 * time.Second, 11 * time.Second, 17 * time.Second} {
		t.Run(wait.String(), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 6, lan)
				c.cut(c.nodes[:3], c.nodes[3:], true)
				time.Sleep(wait + 1234*time.Millisecond)
				for _, n := range c.nodes {
					begin := time.Now()
					n.stop()
					if d := time.Since(begin); d > 200*time.Millisecond {
						t.Errorf("Run returned after %v, want at most 200ms", d)
					}
				}
			})
		})
	}
}

func TestStopDuringJoinAndLeave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, lan)
		a := c.start(0, 1, nil)
		silent := identity.FromSeed([32]byte{77}).ID()
		done := make(chan error, 2)
		go func() { done <- a.Join(t.Context(), silent) }()
		time.Sleep(time.Second)

		begin := time.Now()
		a.stop()
		if err := <-done; err == nil {
			t.Error("Join of a nonexistent member succeeded")
		}
		if d := time.Since(begin); d > 100*time.Millisecond {
			t.Errorf("Run and Join returned after %v, want at most 100ms", d)
		}

		if err := a.Join(t.Context(), silent); !errors.Is(err, gossip.ErrNotRunning) {
			t.Errorf("Join after Run = %v, want ErrNotRunning", err)
		}
		if err := a.Leave(time.Second); !errors.Is(err, net.ErrClosed) {
			t.Errorf("Leave after Run = %v, want net.ErrClosed", err)
		}
		if err := a.Run(t.Context()); err == nil {
			t.Error("a second Run succeeded, want an error")
		}
		a.UpdateMeta()
		_ = a.Broadcast("x", []byte("y"))
	})
}

func TestJoinEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t, lan)
		a, b := c.start(0, 1, nil), c.start(1, 1, nil)
		c.cut([]*node{a}, []*node{b}, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		begin := time.Now()
		if err := a.Join(ctx, b.id); err == nil {
			t.Error("Join over a cut succeeded")
		}
		if d := time.Since(begin); d != time.Second {
			t.Errorf("Join returned after %v, want 1s", d)
		}
		if err := a.Join(t.Context(), a.id); err != nil {
			t.Errorf("Join of itself: %v", err)
		}
	})
}

func TestOtherKeyOrLabelStaysOut(t *testing.T) {
	rows := map[string]func(*gossip.Config){
		"key":   func(c *gossip.Config) { c.Key[0] ^= 1 },
		"label": func(c *gossip.Config) { c.Label = "cluster-two" },
	}
	for name, change := range rows {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := startCluster(t, 2, lan)
				stranger := c.start(8, 1, change)
				if err := stranger.Join(t.Context(), c.nodes[0].id); err == nil {
					t.Error("Join succeeded, want an error")
				}
				time.Sleep(10 * time.Second)
				if c.nodes[0].state(stranger.id) != 0 || stranger.state(c.nodes[0].id) != 0 {
					t.Error("the stranger and the member list each other, want neither listed")
				}
			})
		})
	}
}

func TestLogsGoThroughSlogAtDebug(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := &counter{level: slog.LevelDebug}
		c := newCluster(t, lan)
		a := c.start(0, 1, nil)
		b := c.start(1, 1, func(cfg *gossip.Config) { cfg.Logger = slog.New(h) })
		if err := b.Join(t.Context(), a.id); err != nil {
			t.Fatal(err)
		}
		time.Sleep(10 * time.Minute)

		h.mu.Lock()
		defer h.mu.Unlock()
		if h.records == 0 || h.records > 20 {
			t.Errorf("logged %d records in ten idle minutes, want 1 to 20", h.records)
		}
		if h.above > 0 {
			t.Errorf("logged %d records above debug level, want 0", h.above)
		}
		if h.longest > 300 {
			t.Errorf("the longest attribute has %d bytes, want at most 300", h.longest)
		}
	})
}

// counter is a slog.Handler that counts records, and tracks the longest attribute.
type counter struct {
	level                   slog.Level
	mu                      sync.Mutex
	records, above, longest int
}

func (c *counter) Enabled(_ context.Context, l slog.Level) bool { return l >= c.level }
func (c *counter) WithAttrs([]slog.Attr) slog.Handler           { return c }
func (c *counter) WithGroup(string) slog.Handler                { return c }
func (c *counter) Handle(_ context.Context, r slog.Record) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.records++
	if r.Level > slog.LevelDebug {
		c.above++
	}
	r.Attrs(func(a slog.Attr) bool {
		c.longest = max(c.longest, len(a.Value.String()))
		return true
	})
	return nil
}
