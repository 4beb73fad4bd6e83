package esphome

import (
	"context"
	"net"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

func TestOfferFollowsKind(t *testing.T) {
	for name, hardware := range map[string]registry.Hardware{"same stick": {}, "replacement": {VID: "0658", PID: "0200"}} {
		o, _ := open(t, func() configs.Config { return listing("lock") })
		o.asked = true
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

// Another program has the first port. Only that offer moves, and the status mentions the one that stays.
func TestOfferFollowsListen(t *testing.T) {
	for listen, want := range map[string][]uint16{":7000": {7000, 6061}, ":5000": {5000, 6061}, ":6061": {6062, 6061}, ":6060": {6060, 6061}} {
		synctest.Test(t, func(t *testing.T) {
			config := listing("blocked", "working")
			o, _ := open(t, func() configs.Config { return config })
			o.asked = true
			o.server = homeassistant.New(homeassistant.Config{
				State: o.lookForHome, Watch: o.config.Mesh.Watch, Logger: o.config.Logger,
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
				t.Errorf("%s: the problems are %q", listen, problems)
			}
		})
	}
}
