package use_test

import (
	"context"
	"io"
	"net"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// zigbeeGateway is an in-memory network gateway that the owner connects to.
type zigbeeGateway struct {
	toStick inbox

	mu     sync.Mutex
	conn   net.Conn
	isAway bool
}

func (g *zigbeeGateway) dial(context.Context, string, string) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isAway {
		return nil, syscall.ECONNREFUSED
	}
	near, far := bridgetest.NewStreams(4096)
	g.conn = far
	go func() { _, _ = io.Copy(&g.toStick, far) }()
	return near, nil
}

func (g *zigbeeGateway) connection() io.Writer {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.conn == nil {
		return io.Discard
	}
	return g.conn
}

func (g *zigbeeGateway) setAway(isAway bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.isAway = isAway; isAway {
		_ = g.conn.Close()
	}
}

// TestZigbeeStickAway disconnects a gateway for 30 s while its stick keeps its state. Commands must not pile up
// and run late, and the stick must not be reset.
func TestZigbeeStickAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "", func(z *zigbeeFixture) {
			z.gateway = new(zigbeeGateway)
			z.owner.Ports.Dial, z.owner.Policy.Profiles = z.gateway.dial, nil
			z.owner.Policy.Rules = []profile.Rule{{Match: profile.Match{Path: "tcp://slzb:6638"}, Name: "garage-zigbee", Kind: "zigbee"}}
		})
		z.isQuiet = true
		z.settle("the start", 1)
		z.gateway.setAway(true)
		z.run(30 * time.Second)
		z.gateway.setAway(false)
		z.run(5 * time.Second) // wait for the owner to reconnect
		z.settle("30 s", 1)
	})
}

// TestZigbeeStickLosesState checks that even an idle program resets a stick that has lost its ASH state. Such a
// stick sends no reports until it is reinitialised.
func TestZigbeeStickLosesState(t *testing.T) {
	replug := func(z *zigbeeFixture) {
		present := z.fixture.Present
		z.fixture.Unplug()
		time.Sleep(3 * time.Second)
		z.fixture.Plug(present...)
		time.Sleep(5 * time.Second)
	}

	for name, happen := range map[string]func(*zigbeeFixture){
		"a replug":          replug,
		"a replug in a cut": func(z *zigbeeFixture) { z.cut(func() { replug(z) }) },
		"a replug after a restart of the owner": func(z *zigbeeFixture) {
			z.cut(func() { z.restartOwner(false); replug(z) })
		},
		"another stick at the next start": func(z *zigbeeFixture) {
			z.fixture.RestartOwnerWith(func() publish.Config {
				z.fixture.Plug(bridgetest.USB(zigbeePath, "10c4", "ea60", "another", "1-1"))
				config := z.owner
				config.Handovers = z.handovers
				return config
			})
		},
		"a reset by another consumer": func(z *zigbeeFixture) {
			other := z.fixture.OpenRaw(z.fixture.Consumer(2, time.Minute), "garage-zigbee", session.TakeForce)
			time.Sleep(time.Second)
			_, _ = z.fixture.Port(zigbeePath).FromDevice.Write([]byte(ashRSTACK)) // as after a pulse on RTS
			time.Sleep(time.Second)
			_ = other.Close()
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "")
				z.isQuiet = true
				z.settle("the start", 1)

				z.isIdle, z.stick.ashPeer = true, ashPeer{}
				happen(z)
				z.run(10 * time.Second)
				if z.stick.resets != 2 {
					t.Fatalf("the program has not reset the stick: %+v", z.use.Status())
				}

				z.isIdle = false
				z.settle("afterwards", 2)
			})
		})
	}
}

// TestZigbeeSlowRestartIsAGap checks that a slow owner restart counts as a gap, because the stick times out and
// loses reports. A quick restart does not.
func TestZigbeeSlowRestartIsAGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		z := newZigbeeFixture(t, session.AssistZigbee, "ezsp", "")
		z.settle("the start", 1)
		z.restartOwner(false)
		z.settle("a quick restart", 1)
		if s := z.use.Status(); s.Gaps != 0 {
			t.Errorf("status after a quick restart = %+v, want no gaps", s)
		}
		z.cut(func() { z.restartOwner(false); z.run(10 * time.Second) })
		z.settle("a slow restart", 2)
		if s := z.use.Status(); s.Gaps != 1 {
			t.Errorf("status after a slow restart = %+v, want one gap", s)
		}
	})
}
