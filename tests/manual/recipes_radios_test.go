package manual

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/recipe"
)

// playZones attaches three sticks of two hosts by their labels. Each link must lead to the stick of its zone and kind.
func playZones(t *testing.T, r *recipe.Recipe) {
	const zwaveIDs = "0658:0200"
	r.Network = lab.NewNetwork(t, "shed", "garage", "server")
	shed, garage, server := recipe.NewFreshHost(r, "shed"), recipe.NewFreshHost(r, "garage"), recipe.NewFreshHost(r, "server")
	sticks := map[string]*lab.TTY{"garden-zwave": lab.NewTTY(t), "garden-zigbee": lab.NewTTY(t), "drive-zwave": lab.NewTTY(t)}
	shed.Plug("ttyACM0", sticks["garden-zwave"].Path, zwaveIDs, "")
	shed.Plug("ttyUSB0", sticks["garden-zigbee"].Path, "10c4:ea60", "Sonoff Zigbee 3.0 USB Dongle Plus V2")
	garage.Plug("ttyACM0", sticks["drive-zwave"].Path, zwaveIDs, "")

	shed.Must("serialspan init --name shed")
	shed.StartAgent()
	garage.JoinThrough(shed)
	server.JoinThrough(shed)

	labels := r.Texts("yaml config")[0]
	shed.EditConfig(labels)
	garage.EditConfig(strings.Replace(labels, "zone: garden", r.Quoted("the same with `(.*?)`")[0], 1))
	server.Awaits("serialspan devices --json | grep -c '\"zone\"'", "3")

	for range sticks {
		r.Run("attach")
	}
	for name, stick := range sticks {
		_ = server.Connect(name, stick).Close()
		server.Awaits("serialspan attachments | grep -c ' connected'", "0")
	}
}
