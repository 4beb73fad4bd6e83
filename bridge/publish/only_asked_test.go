package publish_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// The Home Assistant app cannot see which ports other programs on its host use. With OnlyAsked, it publishes only
// sticks that were requested or have been opened before.
func TestOnlyAsked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		zigbee, why := bridgetest.USB("/dev/ttyACM1", "1cf1", "0030", "DE2477", "1-2"), "it is blind"
		var config publish.Config
		config.Ports.WhyUsersUnseen = func() string { return why }
		config.OnNames = func(names []publish.Named) { config.Names = names }
		f := bridgetest.NewFixture(t, config, bridgetest.Zwave, zigbee)
		defer f.Close()
		want := func(what string, names ...string) {
			t.Helper()
			var have []string
			for _, line := range f.Published() {
				have = append(have, strings.Fields(line)[0])
			}
			if !slices.Equal(have, names) {
				t.Errorf("%s: published %q, want %q", what, have, names)
			}
		}

		want("another container", "garage-zigbee", "garage-zwave")
		f.As(1).Close()
		synctest.Wait()

		config.OnlyAsked = true
		f.RestartOwner(config)
		want("the app", "garage-zwave")
		port := f.Publisher.Ports()[1]
		if port.Unseen != why || port.Device != "" || !strings.HasSuffix(port.Next, `- {match: '{vid: "1cf1", pid: "0030", serial: "DE2477"}'}`) {
			t.Errorf("port = %+v, want it unpublished, with the reason and a suggested rule", port)
		}

		f.Publisher.UpdateOthers([]registry.Status{{
			Owner: identity.NodeID{9}, OwnerAlive: true, Device: registry.Device{Name: "attic-zigbee", Hardware: zigbee.Hardware, State: registry.StateAway},
		}})
		time.Sleep(time.Minute)
		want("the stick came from another node", "garage-zwave")
		f.Update(profile.Policy{Publish: profile.PublishAll})
		want("publish: all", "garage-zwave")
		f.Update(profile.Policy{Asked: []string{"garage-zigbee"}})
		want("an option has its name", "garage-zigbee", "garage-zwave")
		f.Update(profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "1cf1"}, Name: "lamps"}}})
		want("a rule", "garage-zwave", "lamps")
		f.Update(profile.Policy{})
		want("the rule is removed", "garage-zwave")

		why = ""
		f.RestartOwner(config)
		if have := f.Published(); len(have) != 2 || f.Publisher.Ports()[1].Unseen != "" {
			t.Errorf("with all programs visible: published = %q and ports = %+v, want two devices and no Unseen", have, f.Publisher.Ports())
		}
	})
}
