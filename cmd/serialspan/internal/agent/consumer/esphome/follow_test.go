package esphome

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

func TestOfferFollowsKind(t *testing.T) {
	for name, hardware := range map[string]registry.Hardware{"same stick": {}, "replacement": {VID: "0658", PID: "0200"}} {
		o, _ := open(t, func() configs.Config { return listing("lock") })
		o.hasQueried = true
		offerOf := func(d registry.Device) homeassistant.Offer {
			o.config.Resolve = func(string) (registry.Status, error) { return registry.Status{Device: d}, nil }
			o.Update()
			return o.Statuses()[0].Offer
		}
		before := offerOf(registry.Device{Name: "lock", Kind: "z-wave"})
		after := offerOf(registry.Device{Name: "lock", Kind: "zwave", Hardware: hardware})
		if after.Stick.Kind != "zwave" || after.Port != before.Port || after.MAC != before.MAC {
			t.Errorf("%s: the offer changed from %+v to %+v, want only a new kind", name, before, after)
		}
	}
}

// When esphome.listen changes, only the offer whose port is in use by another program moves. The working offer
// keeps its port, which the status reports.
func TestOfferFollowsListen(t *testing.T) {
	for listen, want := range map[string][]uint16{":7000": {7000, 6061}, ":5000": {5000, 6061}, ":6061": {6062, 6061}, ":6060": {6060, 6061}} {
		synctest.Test(t, func(t *testing.T) {
			config := listing("blocked", "working")
			o, _ := open(t, func() configs.Config { return config })
			o.hasQueried = true
			o.server = homeassistant.New(homeassistant.Config{
				State: o.deviceState, Watch: o.config.Mesh.Watch, Logger: o.config.Logger,
				Listen: func(ctx context.Context, address string) (net.Listener, error) {
					if address == ":6060" {
						return nil, system.AddressInUse
					}
					<-ctx.Done()
					return nil, ctx.Err()
				},
			})
			go o.server.Run(t.Context())
			o.Update()
			synctest.Wait()

			config.ESPHome.Listen = listen
			for range 2 {
				o.Update()
				synctest.Wait()
			}

			offers, stored := o.Statuses(), o.state.Get().Devices
			if have := []uint16{offers[0].Offer.Port, offers[1].Offer.Port}; !slices.Equal(have, want) {
				t.Errorf("%s: the ports are %v, want %v", listen, have, want)
			}
			if have := []uint16{stored["blocked"].Port, stored["working"].Port}; !slices.Equal(have, want) {
				t.Errorf("%s: the stored ports are %v, want %v", listen, have, want)
			}
			problems := o.Problems()
			if len(problems) != 1 || strings.Contains(problems[0].Cause, "port 6061") == (listen == ":6060") {
				t.Errorf("%s: the problems are %q, want one, naming port 6061 only if the address changed", listen, problems)
			}
		})
	}
}

// A replaced stick is reported as a problem even if no client is waiting for it, because the web UI builds its
// "Use this stick" button from that problem.
func TestReplacedStickIsAProblem(t *testing.T) {
	other := []registry.Status{{Owner: identity.NodeID{3}, Device: registry.Device{Name: "lock"}}}
	changed, accept := &registry.ChangedError{Query: "lock", Devices: other}, []problem.Action{control.AcceptAction("lock", other[0].Owner)}
	for name, c := range map[string]struct {
		err        error
		isNewEntry bool
		want       []problem.Action
	}{
		"stick replaced":   {err: changed, want: accept},
		"not yet offered":  {err: changed, isNewEntry: true, want: accept},
		"host reinstalled": {err: &registry.AwayError{Query: "lock", Online: other}, want: accept},
		"host offline":     {err: &registry.AwayError{Query: "lock"}},
		"agent starting":   {err: &resolver.EarlyError{Query: "lock", Err: changed}},
	} {
		o, _ := open(t, func() configs.Config { return listing("lock") })
		o.hasQueried = true
		if !c.isNewEntry {
			o.Update()
		}

		o.config.Resolve = func(string) (registry.Status, error) { return registry.Status{}, c.err }
		o.Update()
		if have := o.Problems(); len(have) != len(c.want) || len(have) > 0 && !slices.Equal(have[0].Actions, c.want) {
			t.Errorf("%s: the problems are %q, want the actions %v", name, have, c.want)
		}
	}
}

// A Modbus bus serves several programs, so Home Assistant may still add it while one is polling.
func TestDeviceInUseIsAnnouncedIfShared(t *testing.T) {
	for capability, want := range map[string]bool{session.CapabilityModbus: true, session.CapabilityModem: false} {
		synctest.Test(t, func(t *testing.T) {
			o, _ := open(t, func() configs.Config { return listing("bus") })
			o.config.Resolve = func(string) (registry.Status, error) {
				d := registry.Device{Name: "bus", State: registry.StateInUse, User: identity.NodeID{3}, Capabilities: []string{capability}}
				return registry.Status{Device: d, OwnerAlive: true}, nil
			}
			o.server = homeassistant.New(homeassistant.Config{
				State: o.deviceState, Watch: o.config.Mesh.Watch, Logger: o.config.Logger,
				Listen: func(ctx context.Context, _ string) (net.Listener, error) {
					<-ctx.Done()
					return nil, ctx.Err()
				},
			})
			go o.server.Run(t.Context())
			o.hasQueried = true
			o.Update()
			time.Sleep(time.Minute)

			if records := o.Statuses()[0].Records; (len(records) > 0) != want {
				t.Errorf("with the capability %s, the announcements are %v; want any: %t", capability, records, want)
			}
		})
	}
}
