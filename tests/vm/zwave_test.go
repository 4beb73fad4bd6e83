package vm

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/nodejs"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/internal/zwavetest"
)

// TestZWaveStickMoves moves a stick to another host while Z-Wave JS uses it through the ESPHome API. The ESPHome
// device must keep its address and key, and the driver must recover by itself.
func TestZWaveStickMoves(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodejs.Modules(t)
	network, secret := lab.NewNetwork(t, "garage", "attic", "server", "stick"), lab.NewSecret(t)
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"esphome": lab.Settings{"devices": []string{"house-zwave"}, "assist": "zwave", "mdns": false},
	})
	devices := lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "MOVES1"}, "name": "house-zwave"}}}
	var machines [2]*vm.VM
	var edges [2]*vmagent.Agent
	for i, name := range []string{"garage", "attic"} {
		host := network.Host(name)
		machines[i] = vm.Start(t, vm.Config{Name: name, Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.InPlaceOf(t, host)}, USBIP: true, Disk: vm.NewDisk(t)})
		edges[i] = vmagent.Start(t, machines[i], name, lab.Settings{
			"cluster": lab.Settings{"join": []string{network.Host("server").Addr.String()}}, "devices": devices,
		})
	}

	stick := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200, Serial: "MOVES1"})
	zwavetest.RunStick(t, network.Host("stick"), modules, 5555, zwavetest.DiscardWhileUnplugged{Device: stick})
	unplug := machines[0].PlugUSB(stick)
	before := observe.WaitOffered(t, server)
	driver := zwavetest.StartDriver(t, network.Host("server"), modules, before.URL, zwavetest.WritesAlways)

	for _, to := range []int{1, 0} {
		driver.Await(t, 5)
		unplug()
		observe.WaitDeviceState(t, edges[1-to].Client, "house-zwave", client.DeviceAway)
		plugged := time.Now()
		unplug = machines[to].PlugUSB(stick)

		// Time out before the 30 s port scan and registry sync, which would hide a missed move.
		driver.AwaitWithin(t, 5, 20*time.Second)
		t.Logf("5 good commands %v after the stick was plugged in at %s", time.Since(plugged).Round(10*time.Millisecond), edges[to].Name)
		if d, err := observe.DeviceOf(t, server.Client(), "house-zwave"); err != nil || d.Node != edges[to].Name {
			t.Errorf("the device is %+v, %v; want it at %s", d, err, edges[to].Name)
		}
		if after := observe.OfferedBy(t, server); after.URL != before.URL || after.MAC != before.MAC || after.Host != before.Host {
			t.Errorf("offer after the move = %+v, want the same URL, MAC and host as %+v", after, before)
		}
	}

	driver.Stop(t)
	for _, e := range edges {
		e.Stop(t)
	}
}
