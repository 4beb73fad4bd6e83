package esphome

import (
	"context"
	"encoding/json"
	"io"
	"log/slog"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// neighbour is a fake mesh with one other agent, which sends a fixed response to every request.
type neighbour struct{ answer atomic.Pointer[string] }

func (*neighbour) Self() identity.NodeID            { return identity.NodeID{1} }
func (*neighbour) Members() []mesh.Member           { return nil }
func (*neighbour) YieldedTo() ([]netip.Addr, bool)  { return nil, false }
func (*neighbour) Watch() (<-chan struct{}, func()) { return nil, func() {} }

func (*neighbour) Accept(ctx context.Context, _ string) (net.Conn, identity.NodeID, error) {
	<-ctx.Done()
	return nil, identity.NodeID{}, ctx.Err()
}

func (n *neighbour) Dial(context.Context, identity.NodeID, string) (net.Conn, error) {
	here, there := net.Pipe()
	go func() {
		defer there.Close()
		_, _ = io.WriteString(there, *n.answer.Load()) // the reader may stop early
	}()
	return here, nil
}

func (*neighbour) NearPeers() []identity.NodeID     { return []identity.NodeID{{2}} }
func (*neighbour) NameOf(id identity.NodeID) string { return id.Short() }

// open returns a Set in which every device name resolves, and a neighbour that offers no devices. It does not
// start the Set's server.
func open(t *testing.T, settings func() configs.Config) (*Set, *neighbour) {
	n := new(neighbour)
	n.answer.Store(new("{}"))
	set := Open(Config{
		Dir: t.TempDir(), Mesh: n, Logger: slog.New(slog.DiscardHandler),
		Settings: settings, Policy: func() profile.Policy { return profile.Policy{} },
		Resolve: func(query string) (registry.Status, error) {
			return registry.Status{Device: registry.Device{Name: query}}, nil
		},
		Members: n, OnChange: func() {},
	})
	for _, f := range set.Files() {
		t.Cleanup(f.Close)
	}
	return set, n
}

// listing returns a configuration with entries in esphome.devices.
func listing(entries ...string) configs.Config {
	config := configs.Default()
	config.ESPHome.Devices = entries
	return config
}

// For any response from another agent, the device is either offered locally, or withheld with a problem that
// explains why.
func FuzzAnswer(f *testing.F) {
	mac, _ := json.Marshal(homeassistant.IdentityOf(identity.ClusterID{}.Label(), registry.Device{Name: "lock"}).MAC)
	f.Add(`{"offers": [{"mac": ` + string(mac) + `, "age_s": 60}]}`)
	f.Add(`{"offers": [{"mac": [2, 0, 0, 0, 0, 1], "name": "lock", "age_s": -1}]}`)
	f.Add(`{"offers": [`)
	f.Fuzz(func(t *testing.T, answer string) {
		synctest.Test(t, func(t *testing.T) {
			o, n := open(t, func() configs.Config { return listing("lock") })
			n.answer.Store(&answer)
			go o.pollOffers(t.Context())
			synctest.Wait()
			d := o.Answer().Devices[0]
			if d.State != client.ESPHomeOffered && (d.State != client.ESPHomeSilent || len(o.Problems()) != 1) {
				t.Errorf("device is %+v with the problems %q; want it offered, or silent with one problem", d, o.Problems())
			}
		})
	})
}

// If the configuration is reloaded just after an Update has read it, the newer configuration must win.
func TestUpdatesKeepTheirOrder(t *testing.T) {
	var o *Set
	var reload sync.WaitGroup
	var isReloaded atomic.Bool
	o, _ = open(t, func() configs.Config {
		if isReloaded.Swap(true) {
			return listing("new")
		}
		if o.mu.TryLock() { // the calling Update holds no lock, so a second Update can finish before it
			o.mu.Unlock()
			o.Update()
		} else {
			reload.Go(o.Update)
		}
		return listing("old")
	})

	o.hasQueried = true
	o.Update()
	reload.Wait()

	var offered []string
	for _, s := range o.Statuses() {
		offered = append(offered, s.Offer.Device)
	}
	if !slices.Equal(offered, []string{"new"}) {
		t.Errorf("offered devices are %q, want only new", offered)
	}
}

// While esphome.devices is empty, another agent starts to offer the device. When the entry is added again, this
// agent must notice that and stay silent.
func TestOthersAreAskedAfterAnEmptyList(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var config atomic.Pointer[configs.Config]
		config.Store(new(listing("lock")))
		o, n := open(t, func() configs.Config { return *config.Load() })
		go o.pollOffers(t.Context())
		synctest.Wait()
		mac, _ := json.Marshal(o.Statuses()[0].Offer.MAC)
		reload := func(entries ...string) {
			config.Store(new(listing(entries...)))
			o.Update()
			time.Sleep(time.Minute + time.Second)
		}

		reload()
		n.answer.Store(new(`{"offers": [{"mac": ` + string(mac) + `, "age_s": 60}]}`))
		reload("lock")
		if d := o.Answer().Devices[0]; d.State != client.ESPHomeSilent {
			t.Errorf("the device is %s here, although the other agent offers it", d.State)
		}
	})
}
