package vm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestBusNumbersSwapAtBoot swaps the USB bus numbers of two identical sticks. They must keep their names, and
// import must write the same port number that the agent uses.
func TestBusNumbersSwapAtBoot(t *testing.T) {
	t.Parallel()
	host := lab.NewNetwork(t, "shed").Host("shed")
	boiler, pump := lab.NewTTY(t), lab.NewTTY(t)
	boot := func(boilerPort, pumpPort string) {
		sysfs := host.NewSysfs(t)
		sysfs.PlugInto(boiler, "onboard", boilerPort)
		sysfs.PlugInto(pump, "card", pumpPort)
	}

	boot("1-1", "2-1")
	shed := lab.StartAgent(t, host, "shed", lab.NewSecret(t), nil)
	shed.WaitControl()
	shed.MustRun("publish", boiler.Path, "--name", "boiler")
	shed.MustRun("publish", pump.Path, "--name", "pump")
	shed.Stop()

	boot("2-1", "1-1")
	ser2net := filepath.Join(t.TempDir(), "ser2net.conf")
	if err := os.WriteFile(ser2net, []byte("2000:raw:0:"+boiler.Path+":9600\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := shed.RunWithSysfs("import", ser2net); err != nil || !strings.Contains(out, `port: "1-1"`) {
		t.Errorf("import must match the boiler at 1-1: %v\n%s", err, out)
	}

	shed.Start()
	shed.WaitDevice("boiler")
	ports, err := shed.Client().Ports(t.Context())
	paths := map[string]string{}
	for _, one := range ports {
		paths[one.Device] = one.Path
	}
	if err != nil || paths["boiler"] != boiler.Path || paths["pump"] != pump.Path {
		t.Errorf("devices %v, %v; want boiler at %s and pump at %s", paths, err, boiler.Path, pump.Path)
	}
}

// TestRenumberedBusAndDetachedDriver makes Linux probe two controllers in the opposite order, and then detaches
// a stick's driver. The stick keeps its port, replug reaches it, and "ports" lists it without a tty.
func TestRenumberedBusAndDetachedDriver(t *testing.T) {
	t.Parallel()
	v := vm.Start(t, vm.Config{
		Name: "garage", Files: vmagent.Files(t, lab.NewSecret(t)), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "a", Port: "2"}},
	})
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"port": "1-2"}, "name": "furnace"}}},
	})
	observe.WaitDeviceState(t, edge.Client, "furnace", client.DeviceAvailable)

	write := func(file, text string) {
		t.Helper()
		if err := v.WriteFile("/sys/bus/"+file, []byte(text), 0o200); err != nil {
			t.Fatal(err)
		}
	}
	controller, err := v.ReadFile("/sys/bus/usb/devices/usb1/serial") // its PCI address
	if err != nil {
		t.Fatal(err)
	}

	write("pci/drivers/xhci_hcd/unbind", string(controller))
	write("platform/drivers/vhci_hcd/unbind", "vhci_hcd.0")
	observe.WaitDeviceState(t, edge.Client, "furnace", client.DeviceAway)
	write("platform/drivers/vhci_hcd/bind", "vhci_hcd.0")
	write("pci/drivers/xhci_hcd/bind", string(controller))
	observe.WaitDeviceState(t, edge.Client, "furnace", client.DeviceAvailable)

	// Mark the current tty by setting this attribute to "on". A new tty starts with "auto".
	const mark = "usb-serial/devices/ttyUSB0/power/control"
	write(mark, "on")
	if _, err := edge.Client.Replug(t.Context(), "furnace"); err != nil {
		t.Fatal(err)
	}
	wait.Until(t, "the stick to return with a new tty", func() bool {
		text, _ := v.ReadFile("/sys/bus/" + mark)
		return string(text) == "auto\n"
	})

	write("usb/drivers/ftdi_sio/unbind", "3-2:1.0")
	observe.WaitDeviceState(t, edge.Client, "furnace", client.DeviceAway)
	ports, err := edge.Client.Ports(t.Context())
	isExplained := func(p client.SerialPort) bool {
		return p.Hardware.Port == "1-2" && strings.Contains(p.Next, "modprobe ftdi_sio")
	}
	if err != nil || !slices.ContainsFunc(ports, isExplained) {
		t.Errorf("ports does not explain the missing tty: %+v, %v", ports, err)
	}
	edge.Stop(t)
}
