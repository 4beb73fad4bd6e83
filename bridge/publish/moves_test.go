package publish_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A device is a spare until a person names it or a program opens it. It is portable if any host would detect it.
func TestSpareAndPortable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		detected := bridgetest.USB("/dev/ttyACM1", "0658", "0200", "ZW7K3M9Q", "1-2")
		restricted := bridgetest.USB("/dev/ttyACM2", "0658", "0200", "ZW7K3M9R", "1-3")
		cable := bridgetest.USB("/dev/ttyUSB0", "0403", "6001", "A7K3M9Q1", "1-4")
		rules := []profile.Rule{{Match: profile.Match{Serial: "ZW7K3M9R"}, Name: "locks", Allow: []identity.NodeID{{9}}}}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: rules}}, bridgetest.Zwave, detected, restricted, cable)
		defer f.Close()
		if _, err := f.Publisher.Publish(t.Context(), cable.Path, profile.Choice{Name: "meter", Kind: "zigbee"}); err != nil {
			t.Fatal(err)
		}

		check := func(name string, isSpare, isPortable bool) {
			t.Helper()
			time.Sleep(time.Minute)
			if d := f.Device(name); d.IsSpare != isSpare || d.IsPortable != isPortable {
				t.Errorf("%s: IsSpare = %v and IsPortable = %v, want %v and %v", name, d.IsSpare, d.IsPortable, isSpare, isPortable)
			}
		}
		check("garage-zwave", true, true)
		check("garage-zwave-2", true, false) // it has no serial number
		check("locks", false, false)
		check("meter", false, false)

		f.DialOwner(session.Open{Device: "garage-zwave", Take: session.TakeNormal})
		check("garage-zwave", false, true)
	})
}

// A host reports an unpublished stick only while another host misses it.
func TestSightings(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cable := bridgetest.USB("/dev/ttyUSB0", "0403", "6001", "A7K3M9Q1", "1-4")
		reports := make(chan []registry.Sighting, 10)
		f := bridgetest.NewFixture(t, publish.Config{OnSightings: func(all []registry.Sighting) { reports <- all }}, cable)
		defer f.Close()

		var latest []registry.Sighting
		check := func(scene string, want ...registry.Sighting) {
			t.Helper()
			time.Sleep(5 * time.Second)
			for len(reports) > 0 {
				latest = <-reports
			}
			if !slices.Equal(latest, want) {
				t.Errorf("%s: the sightings are %v, want %v", scene, latest, want)
			}
		}
		shed := identity.NodeID{9}
		misses := func(serial string) {
			meter := registry.Device{Name: "meter", State: registry.StateAway, Detail: registry.DetailUnplugged, Hardware: cable.Hardware}
			meter.Hardware.Serial = serial
			f.Publisher.UpdateOthers([]registry.Status{{Owner: shed, OwnerAlive: true, Device: meter}})
		}

		check("no host misses it")
		misses("A7K3M9Q2")
		check("a host misses another adapter")
		misses("A7K3M9Q1")
		check("a host misses it", registry.Sighting{Owner: shed, Name: "meter", Port: "ttyUSB0"})

		if _, err := f.Publisher.Publish(t.Context(), "ttyUSB0", profile.Choice{Name: "meter"}); err != nil {
			t.Fatal(err)
		}
		check("it is published")
	})
}
