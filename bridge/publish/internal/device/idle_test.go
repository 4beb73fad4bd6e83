package device_test

import (
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// meteredConn is the owner's end of a stream. It counts the owner's writes.
type meteredConn struct {
	net.Conn
	metered bool
	writes  atomic.Int64
	cut     atomic.Bool // drops all traffic, including EOF
	closed  chan struct{}
	closing sync.Once
}

func (c *meteredConn) IsMetered() bool { return c.metered }

func (c *meteredConn) Write(p []byte) (int, error) {
	if c.writes.Add(1); c.cut.Load() {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

func (c *meteredConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.cut.Load() {
		<-c.closed
		return 0, net.ErrClosed
	}
	return n, err
}

func (c *meteredConn) Close() error {
	c.closing.Do(func() { close(c.closed) })
	return c.Conn.Close()
}

// TestIdleSessionTimeouts checks the PING interval of an idle session. It then cuts the link just after a PING, and checks when
// the owner drops the stream and the session.
func TestIdleSessionTimeouts(t *testing.T) {
	for name, c := range map[string]struct {
		metered, asked      bool
		ping, givenUp, hold time.Duration
	}{
		"plain":                 {false, false, 10 * time.Second, 15 * time.Second, 15 * time.Second},
		"another one asks":      {false, true, 10 * time.Second, 2 * time.Second, 15 * time.Second},
		"metered":               {true, false, 25 * time.Second, 30 * time.Second, 45 * time.Second},
		"metered, and is asked": {true, true, 25 * time.Second, 2 * time.Second, 45 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
				defer f.Close()
				line := &meteredConn{metered: c.metered, closed: make(chan struct{})}
				writes := &line.writes
				f.Set(func() {
					f.Serve = func(conn net.Conn) {
						line.Conn = conn
						_ = f.Publisher.Serve(f.OwnerCtx, line, identity.NodeID{1})
					}
				})
				r := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
				defer r.Close()

				time.Sleep(time.Second)
				writes.Store(0)
				time.Sleep(20 * c.ping)
				if n := writes.Load(); n != 20 {
					t.Errorf("the owner wrote %d times in %v, want 20 PONGs", n, 20*c.ping)
				}

				for writes.Store(0); writes.Load() == 0; {
					time.Sleep(10 * time.Millisecond)
				}
				line.cut.Store(true)
				f.Set(func() { f.Serve = nil })
				if c.asked {
					if _, err := f.TryOwner(identity.NodeID{2}, session.Open{Device: "garage-zwave"}); !errors.Is(err, session.CodeBusy) {
						t.Fatalf("the session is not held: %v", err)
					}
				}
				f.Set(func() { f.Down = true })

				const margin = 50 * time.Millisecond
				for _, step := range []struct {
					after           time.Duration
					kept, connected bool
				}{{c.givenUp - margin, true, true}, {2 * margin, true, false}, {c.hold - 2*margin, true, false}, {2 * margin, false, false}} {
					time.Sleep(step.after)
					if s := f.Publisher.Sessions(); len(s) == 1 != step.kept || step.kept && s[0].Connected != step.connected {
						t.Fatalf("sessions = %+v, want %+v", s, step)
					}
				}
			})
		})
	}
}

// TestQueuePositionOnMeteredLink checks how long a host keeps its place in the queue. Host 2 requests a busy device once,
// and host 3 requests it after its release.
func TestQueuePositionOnMeteredLink(t *testing.T) {
	for name, c := range map[string]struct {
		metered    bool
		held, free time.Duration
		isKept     bool
	}{
		"plain":              {false, time.Minute, 0, false},
		"metered":            {true, 10 * time.Minute, 0, true},
		"it no longer asks":  {true, session.PlaceKept + time.Minute, 0, false},
		"it misses its turn": {true, time.Minute, 8 * time.Second, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				config := bridgetest.Refusing()
				config.Policy.Rules[0].Busy = profile.BusyWait
				f := bridgetest.NewFixture(t, config, bridgetest.Zwave)
				defer f.Close()
				holder := f.OpenRaw(f.Consumer(1, 0), "garage-zwave", session.TakeNormal)
				time.Sleep(time.Second)

				ask := func(host byte) error {
					f.Set(func() {
						f.Serve = func(conn net.Conn) {
							line := &meteredConn{Conn: conn, metered: c.metered, closed: make(chan struct{})}
							_ = f.Publisher.Serve(f.OwnerCtx, line, identity.NodeID{host})
						}
					})
					p, err := f.TryOwner(identity.NodeID{host}, session.Open{Device: "garage-zwave"})
					if err == nil {
						p.Close()
					}
					return err
				}

				if busy, ok := errors.AsType[*session.CloseError](ask(2)); !ok || busy.KeepsPlace != c.metered {
					t.Fatalf("refusal = %+v, want KeepsPlace %v", busy, c.metered)
				}

				time.Sleep(c.held)
				holder.Close()
				time.Sleep(c.free)
				if err := ask(3); errors.Is(err, session.CodeBusy) != c.isKept {
					t.Errorf("open by host 3 returned %v; want busy: %v", err, c.isKept)
				}
				if c.isKept && ask(2) != nil {
					t.Error("another program of the first host does not get the device")
				}
			})
		})
	}
}

func TestPingIsAgreed(t *testing.T) {
	for offered, want := range map[uint64]uint64{0: 0, 1: 2000, 5000: 5000, 25_000: 10_000, 1 << 63: 10_000} {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
			defer f.Close()
			synctest.Wait()
			p := f.DialOwner(session.Open{Device: "garage-zwave", PingMillis: offered})
			defer p.Close()
			if p.Accept.PingMillis != want {
				t.Errorf("offered %d ms, the owner chose %d, want %d", offered, p.Accept.PingMillis, want)
			}
		})
	}
}
