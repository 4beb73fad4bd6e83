package tests

import (
	"errors"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
)

// TestZWaveStickMoves moves a stick to another host while Z-Wave JS uses it through the ESPHome API. The ESPHome
// device must keep its address and key, and the driver must recover by itself.
func TestZWaveStickMoves(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	lab.NeedTools(t, "node", "npm")
	modules := nodeModules(t)
	network, secret := lab.NewNetwork(t, "garage", "attic", "server", "stick"), lab.NewSecret(t)
	server := lab.StartAgent(t, network.Host("server"), "server", secret, lab.Settings{
		"esphome": lab.Settings{"devices": []string{"house-zwave"}, "assist": "zwave", "mdns": false},
	})
	devices := lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "MOVES1"}, "name": "house-zwave"}}}
	var machines [2]*vm.VM
	var edges [2]*guestAgent
	for i, name := range []string{"garage", "attic"} {
		host := network.Host(name)
		machines[i] = vm.Start(t, vm.Config{Name: name, Files: guestFiles(t, secret), NICs: []vm.NIC{vm.InPlaceOf(t, host)}, USBIP: true, Disk: vm.NewDisk(t)})
		edges[i] = startGuestAgent(t, machines[i], name, lab.Settings{
			"cluster": lab.Settings{"join": []string{network.Host("server").Addr.String()}}, "devices": devices,
		})
	}

	stick := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200, Serial: "MOVES1"})
	runStick(t, network.Host("stick"), modules, 5555, pulledOut{stick})
	unplug := machines[0].PlugUSB(stick)
	before := waitOffered(t, server)
	driver := startZWaveDriver(t, network.Host("server"), modules, before.URL, writesAlways)

	for _, to := range []int{1, 0} {
		driver.await(t, 5)
		unplug()
		waitDeviceState(t, edges[1-to].Client, "house-zwave", client.DeviceAway)
		plugged := time.Now()
		unplug = machines[to].PlugUSB(stick)

		// Time out before the 30 s port scan and registry sync, which would hide a missed move.
		driver.awaitWithin(t, 5, 20*time.Second)
		t.Logf("5 good commands %v after the stick was plugged in at %s", time.Since(plugged).Round(10*time.Millisecond), edges[to].name)
		if d, err := deviceOf(t, server.Client(), "house-zwave"); err != nil || d.Node != edges[to].name {
			t.Errorf("the device is %+v, %v; want it at %s", d, err, edges[to].name)
		}
		if after := offeredBy(t, server); after.URL != before.URL || after.MAC != before.MAC || after.Host != before.Host {
			t.Errorf("offer after the move = %+v, want the same URL, MAC and host as %+v", after, before)
		}
	}

	driver.stop(t)
	for _, e := range edges {
		e.stop(t)
	}
}

// pulledOut wraps a device so that writes are discarded, instead of failing, while it is unplugged.
type pulledOut struct{ *usbip.Device }

func (d pulledOut) Write(p []byte) (int, error) {
	if n, err := d.Device.Write(p); !errors.Is(err, usbip.ErrUnplugged) {
		return n, err
	}
	return len(p), nil
}
