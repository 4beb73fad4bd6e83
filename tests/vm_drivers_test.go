package tests

import (
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/wait"
)

// drivers is a guest with one device of each driver, and a consumer here.
type drivers struct {
	consumer *lab.Agent
	v        *vm.VM
	edge     *guestAgent
	chips    map[string]*usbip.Device // by the device's name
	bare     *usbip.Device            // an FT232B that is not published, ttyUSB0
}

// TestUSBDrivers looks from the far end of three real drivers' devices at what
// the agent makes them do, and when.
func TestUSBDrivers(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := startConsumer(t, secret)
	files := guestFiles(t, secret)
	maps.Copy(files, portTest(t))
	d := &drivers{consumer: consumer, bare: usbip.New(usbip.Config{Kind: usbip.FT232B}), chips: map[string]*usbip.Device{
		"ftdi":   usbip.New(usbip.Config{Kind: usbip.FT232B, Serial: "METER"}),
		"cp210x": usbip.New(usbip.Config{Kind: usbip.CP2102}),
		"ch9102": usbip.New(usbip.Config{VID: 0x1a86, PID: 0x55d4}), // an ESP board's chip that is CDC-ACM
	}}
	d.v = vm.Start(t, vm.Config{Name: "bench", Files: files, NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t)})
	d.v.PlugUSB(d.bare)
	waitTTY(t, d.v, "ttyUSB0")
	d.v.PlugUSB(d.chips["ftdi"])
	waitTTY(t, d.v, "ttyUSB1")
	d.v.PlugUSB(d.chips["cp210x"])
	d.v.PlugUSB(d.chips["ch9102"])
	var rules []lab.Settings
	for name, match := range map[string]lab.Settings{"ftdi": {"serial": "METER"}, "cp210x": {"vid": "10c4"}, "ch9102": {"vid": "1a86"}} {
		rules = append(rules, lab.Settings{"match": match, "name": name, "dtr": "off", "rts": "off"})
	}
	d.edge = startGuestAgent(t, d.v, "bench", lab.Settings{"cluster": join, "devices": lab.Settings{"rules": rules}})
	for name := range d.chips {
		waitDeviceState(t, consumer.Client(), name, client.DeviceAvailable)
	}
	t.Run("rate of the driver", d.driverRate)
	t.Run("rate of an application", d.applicationRate)
	t.Run("reset", d.recipe)
	t.Run("break", d.breaks)
	t.Run("framing", d.framing)
	d.edge.stop(t)
}

func waitTTY(t *testing.T, v *vm.VM, name string) {
	t.Helper()
	wait.For(t, name, func() error {
		_, err := v.ReadFile("/sys/class/tty/" + name + "/dev")
		return err
	})
}

// driverRate has the guest ask an FTDI chip that answers at once, 16 bytes each
// way: with low latency as package port sets it and without, in turns.
func (d *drivers) driverRate(t *testing.T) {
	go func() { _, _ = io.Copy(d.bare, d.bare) }()
	t.Cleanup(func() { _ = d.bare.Close() })
	out := d.v.MustRun("/bin/port.test", "-test.run", "TestRealRate", "-test.timeout", "60s", "-tty", "/dev/ttyUSB0")
	rates := map[string][]float64{}
	for line := range strings.Lines(out) {
		var low string
		var rate float64
		if n, _ := fmt.Sscanf(line, "low latency %s %f/s", &low, &rate); n == 2 {
			rates[low] = append(rates[low], rate)
		}
	}
	on, off := rates["on:"], rates["off:"]
	if len(on) == 0 || len(on) != len(off) {
		t.Fatalf("the guest says\n%s", out)
	}
	t.Logf("%.0f answers/s with low latency, %.0f without it (medians of %d)", median(on), median(off), len(on))
	// Without it no answer comes before the 16 ms are over: 62.5/s at most.
	// Other load on this machine only makes both slower.
	if with, without := slices.Max(on), slices.Max(off); without > 65 || with < 1.5*without {
		t.Errorf("%.1f/s with and %.1f/s without low latency: want the second below 65, the first at least half more", with, without)
	}
}

// applicationRate is the same for an application on another node.
func (d *drivers) applicationRate(t *testing.T) {
	chip := d.chips["ftdi"]
	link := filepath.Join(d.consumer.Dir, "ftdi")
	d.consumer.MustRun("attach", "ftdi", "--pty", link)
	app := lab.OpenTTY(t, link)
	d.consumer.WaitAttachment(link, client.AttachmentConnected)
	if timer := chip.Latency(); timer != time.Millisecond {
		t.Errorf("the agent left the latency timer at %v, want 1 ms", timer)
	}
	took := map[string][]time.Duration{}
	for range 3 {
		for _, low := range []string{"on", "off"} {
			d.v.MustRun("/bin/port.test", "-test.run", "TestRealLatency", "-tty", "/dev/ttyUSB1", "-low-latency", low)
			for range 30 {
				_, one := talk(t, app, chip, 0)
				took[low] = append(took[low], one)
			}
		}
	}
	// Not asserted: the emulated machine needs most of the 16 ms itself.
	for low, all := range took {
		t.Logf("low latency %s: a round trip of an application takes %v (median)", low, median(all).Round(100*time.Microsecond))
	}
	_ = app.Close()
	d.consumer.MustRun("detach", link)
}

func median[T float64 | time.Duration](of []T) T {
	sorted := slices.Sorted(slices.Values(of))
	if len(sorted) == 0 {
		return 0
	}
	return sorted[len(sorted)/2]
}
