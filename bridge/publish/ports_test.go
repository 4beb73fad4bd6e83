package publish_test

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Renaming a device with "serialspan publish" keeps its rule's allow list.
func TestPublishKeepsAllow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		friend := identity.NodeID{1}
		rules := []profile.Rule{{Match: profile.Match{VID: "0658"}, Name: "lock", Allow: []identity.NodeID{friend}}}
		var kept []profile.Choice
		f := bridgetest.NewFixture(t, publish.Config{
			Policy: profile.Policy{Rules: rules}, OnChoices: func(all []profile.Choice) { kept = all },
		}, bridgetest.Zwave)
		defer f.Close()

		port, err := f.Publisher.Publish(t.Context(), "lock", profile.Choice{Name: "door"})
		if err != nil || port.Device != "door" || port.By != client.ByCommand {
			t.Fatalf("Publish = %+v, %v, want the device door, published by command", port, err)
		}

		open := session.Open{Device: "door", Take: session.TakeNormal}
		if _, err := f.TryOwner(identity.NodeID{2}, open); !errors.Is(err, session.CodeRefused) {
			t.Errorf("open by a host that is not allowed = %v, want CodeRefused", err)
		}
		if _, err := f.TryOwner(friend, open); err != nil {
			t.Errorf("open by an allowed host = %v, want nil", err)
		}
		if want := []profile.Choice{{Match: profile.MatchOf(bridgetest.Zwave, true), Name: "door"}}; !reflect.DeepEqual(kept, want) {
			t.Errorf("kept %+v, want %+v", kept, want)
		}

		if port, err = f.Publisher.Unpublish(t.Context(), "door"); err != nil || port.Device != "lock" || port.By != "devices.rules[0]" {
			t.Errorf("Unpublish = %+v, %v, want the device lock from devices.rules[0]", port, err)
		}
		if _, err = f.Publisher.Unpublish(t.Context(), "lock"); !errors.Is(err, client.Refused) {
			t.Errorf("Unpublish of a device from a rule = %v, want Refused", err)
		}
	})
}

// Settings from publish commands belong to the stick, and accumulate. They persist while it is unplugged, and
// follow it to a different USB port.
func TestPublishedStick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		at := func(tty, port string) profile.Candidate { return bridgetest.USB(tty, "10c4", "ea60", "0001", port) }
		f := bridgetest.NewFixture(t, publish.Config{}, at("/dev/ttyUSB0", "1-1"))
		defer f.Close()
		say := func(port string, choice profile.Choice, want string) {
			t.Helper()
			if _, err := f.Publisher.Publish(t.Context(), port, choice); err != nil {
				t.Error(err)
			}
			synctest.Wait()
			if have := strings.Join(f.Published(), ", "); have != want {
				t.Errorf("published %q, want %q", have, want)
			}
		}

		say("ttyUSB0", profile.Choice{Name: "door"}, "door serial 1-1 available")
		say("door", profile.Choice{Kind: "zigbee"}, "door zigbee 1-1 available")
		f.Plug()
		say("door", profile.Choice{Name: "gate"}, "gate zigbee 1-1 away")
		f.Plug(at("/dev/ttyUSB1", "1-2"))
		say("ttyUSB1", profile.Choice{}, "gate zigbee 1-2 available")

		f.Plug(at("/dev/ttyUSB1", "1-2"), at("/dev/ttyUSB0", "1-1"))
		if _, err := f.Publisher.Publish(t.Context(), "ttyUSB0", profile.Choice{Name: "gate"}); !errors.Is(err, client.Exists) {
			t.Errorf("Publish under a plugged-in stick's name = %v, want Exists", err)
		}
		f.Plug(at("/dev/ttyUSB0", "1-1"))
		say("ttyUSB0", profile.Choice{Name: "gate"}, "gate zigbee 1-1 available") // the new stick inherits the kind along with the name
	})
}
