package vm

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// drivers is a VM with one device per USB serial driver, and a consumer on the test host.
type drivers struct {
	consumer *lab.Agent
	v        *vm.VM
	edge     *vmagent.Agent
	chips    map[string]*usbip.Device // keyed by device name
}

// TestUSBDrivers runs the agent on three real Linux drivers, and checks the settings and signal timing that reach
// the simulated chips.
func TestUSBDrivers(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	d := &drivers{consumer: consumer, chips: map[string]*usbip.Device{
		"ftdi":   usbip.New(usbip.Config{Kind: usbip.FT232B, Serial: "METER"}),
		"cp210x": usbip.New(usbip.Config{Kind: usbip.CP2102}),
		"ch9102": usbip.New(usbip.Config{VID: 0x1a86, PID: 0x55d4}), // a CDC-ACM chip used on ESP boards
	}}
	d.v = vm.Start(t, vm.Config{Name: "bench", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t)})

	d.v.PlugUSB(d.chips["ftdi"])
	waitTTY(t, d.v, "ttyUSB0")
	if timer := d.chips["ftdi"].Latency(); timer != 16*time.Millisecond {
		t.Errorf("without an agent the latency timer is %v, want 16 ms", timer)
	}

	d.v.PlugUSB(d.chips["cp210x"])
	d.v.PlugUSB(d.chips["ch9102"])
	var rules []lab.Settings
	for name, match := range map[string]lab.Settings{"ftdi": {"serial": "METER"}, "cp210x": {"vid": "10c4"}, "ch9102": {"vid": "1a86"}} {
		rules = append(rules, lab.Settings{"match": match, "name": name, "dtr": "off", "rts": "off"})
	}
	d.edge = vmagent.Start(t, d.v, "bench", lab.Settings{"cluster": join, "devices": lab.Settings{"rules": rules}})
	for name := range d.chips {
		observe.WaitDeviceState(t, consumer.Client(), name, client.DeviceAvailable)
	}

	t.Run("latency timer", d.latency)
	t.Run("reset", d.recipe)
	t.Run("break", d.breaks)
	t.Run("framing", d.framing)
	d.edge.Stop(t)
}

func waitTTY(t *testing.T, v *vm.VM, name string) {
	t.Helper()
	wait.For(t, name, func() error {
		_, err := v.ReadFile("/sys/class/tty/" + name + "/dev")
		return err
	})
}

// latency checks that the agent sets the latency timer of an FTDI chip to 1 ms. It measures no round trip,
// because the emulator alone can take 16 ms for one. Package usbip tests the timer's effect in virtual time.
func (d *drivers) latency(t *testing.T) {
	chip := d.chips["ftdi"]
	link := filepath.Join(d.consumer.Dir, "ftdi")
	d.consumer.MustRun("attach", "ftdi", "--pty", link)
	app := lab.OpenTTY(t, link)
	d.consumer.WaitAttachment(link, client.AttachmentConnected)
	traffic.Talk(t, app, chip, 0)
	if timer := chip.Latency(); timer != time.Millisecond {
		t.Errorf("the agent left the latency timer at %v, want 1 ms", timer)
	}
	_ = app.Close()
	d.consumer.MustRun("detach", link)
}

func median(of []time.Duration) time.Duration {
	sorted := slices.Sorted(slices.Values(of))
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)/2]
}
