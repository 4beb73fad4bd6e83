package vm

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// keepsPort is the option of attach for a program that writes, and must outlast a loss of its device's power.
const keepsPort = "--hangup=outage"

// powerBench is a VM with generic adapters. Each has a program on the test host that has set its device up. The hold
// time covers every fault, so only a new power epoch hangs such a program up.
type powerBench struct {
	t        *testing.T
	consumer *lab.Agent
	machine  vm.Config
	settings lab.Settings
	v        *vm.VM
	edge     *vmagent.Agent
	devices  map[string]lab.End  // keyed by name, which is also the USB serial number
	programs map[string]*os.File // likewise
}

func newPowerBench(t *testing.T, machine vm.Config, names ...string) *powerBench {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	machine.Name, machine.Files, machine.NICs, machine.Disk = "bench", vmagent.Files(t, secret), []vm.NIC{vm.UserNet()}, vm.NewDisk(t)

	var rules []lab.Settings
	for _, name := range names {
		rules = append(rules, lab.Settings{"match": lab.Settings{"serial": name}, "name": name, "hold": "10m"})
	}
	return &powerBench{
		t: t, consumer: consumer, machine: machine, settings: lab.Settings{"cluster": join, "devices": lab.Settings{"rules": rules}},
		v: vm.Start(t, machine), devices: map[string]lab.End{}, programs: map[string]*os.File{},
	}
}

func (b *powerBench) link(name string) string { return filepath.Join(b.consumer.Dir, name) }

func (b *powerBench) startAgent() { b.edge = vmagent.Start(b.t, b.v, "bench", b.settings) }

// attach starts the agent and the programs.
func (b *powerBench) attach() {
	b.startAgent()
	for name := range b.devices {
		observe.WaitDeviceState(b.t, b.consumer.Client(), name, client.DeviceAvailable)
		b.consumer.MustRun("attach", name, "--pty", b.link(name))
		b.programs[name] = lab.OpenTTY(b.t, b.link(name))
	}
	b.wantWorking()
}

// wantWorking checks that each program reaches its device through the port that it has open.
func (b *powerBench) wantWorking() {
	b.t.Helper()
	for name, device := range b.devices {
		observe.WaitDeviceState(b.t, b.edge.Client, name, client.DeviceInUse)
		b.consumer.WaitAttachment(b.link(name), client.AttachmentConnected)
		traffic.Talk(b.t, b.programs[name], device, 300*time.Millisecond)
	}
}

// wantHungUp checks that each program is hung up for the nth loss of power, and works after it has reopened its port.
func (b *powerBench) wantHungUp(nth int, fault string) {
	b.t.Helper()
	for name, program := range b.programs {
		_ = program.SetDeadline(time.Now().Add(wait.Limit))
		if _, err := io.Copy(io.Discard, program); errors.Is(err, os.ErrDeadlineExceeded) {
			b.t.Fatalf("the program of %s is not hung up after %s", name, fault)
		}
		_ = program.Close()

		wait.For(b.t, "the reason for the hang-up after "+fault, func() error {
			hangUp := regexp.MustCompile(`application was hung up.* device=` + name + ` .*the device may have lost power`)
			if n := len(hangUp.FindAllString(b.consumer.Log(), -1)); n != nth {
				return fmt.Errorf("the log has %d hang-ups for a loss of power of %s, want %d", n, name, nth)
			}
			return nil
		})
		b.consumer.WaitAttachment(b.link(name), client.AttachmentReady)
		wait.For(b.t, "the link to the new PTY", func() error { return unix.Access(b.link(name), unix.F_OK) })
		b.programs[name] = lab.OpenTTY(b.t, b.link(name))
	}
	b.wantWorking()
}

func (b *powerBench) write(file, text string) {
	b.t.Helper()
	if err := b.v.WriteFile(file, []byte(text), 0o200); err != nil {
		b.t.Fatal(err)
	}
}

// TestPowerEpoch checks with Linux's ftdi_sio, cp210x and cdc_acm that the power epoch changes at a replug, a suspend
// and a reboot, but not at a restart or a crash of the agent, and that those leave DTR and RTS alone.
func TestPowerEpoch(t *testing.T) {
	t.Parallel()
	names := []string{"ftdi", "cp210x", "acm"}
	ttys := []string{"ttyUSB0", "ttyUSB1", "ttyACM0"}
	chips := []*usbip.Device{
		usbip.New(usbip.Config{Kind: usbip.FT232B, Serial: names[0]}),
		usbip.New(usbip.Config{Kind: usbip.CP2102, Serial: names[1]}),
		usbip.New(usbip.Config{VID: 0x1209, PID: 0x0001, Serial: names[2]}),
	}
	b := newPowerBench(t, vm.Config{USBIP: true}, names...)

	unplugs := make([]func(), len(chips))
	plug := func(i int) { // each chip always gets the same tty, so its number tells the agent nothing
		unplugs[i] = b.v.PlugUSB(chips[i])
		waitTTY(t, b.v, ttys[i])
	}
	replugAll := func() {
		for i := range chips {
			unplugs[i]()
			wait.Until(t, ttys[i]+" to disappear", func() bool {
				_, err := b.v.ReadFile("/sys/class/tty/" + ttys[i] + "/dev")
				return err != nil
			})
			plug(i)
		}
	}
	for i, name := range names {
		b.devices[name] = chips[i]
		plug(i)
	}
	b.attach()

	var seen []int
	for _, chip := range chips {
		seen = append(seen, len(chip.History())-1) // the present state is checked too
	}
	for _, signal := range []unix.Signal{unix.SIGTERM, unix.SIGKILL} {
		if err := b.edge.Signal(signal); err != nil {
			t.Fatal(err)
		}
		_, _ = b.edge.Wait() // reports the signal
		b.startAgent()
		b.wantWorking()
	}
	for i, chip := range chips {
		for _, change := range chip.History()[seen[i]:] {
			if change.Modem != line.DTR|line.RTS {
				t.Errorf("%s: modem lines in a restart = %v, want DTR and RTS", names[i], change.Modem)
			}
		}
	}

	replugAll()
	b.wantHungUp(1, "a replug")

	b.edge.Stop(t)
	replugAll()
	b.startAgent()
	b.wantHungUp(2, "a replug that no agent has seen")

	// USB/IP prevents a real suspend. This one only freezes the processes, but the kernel counts it.
	b.edge.Stop(t)
	b.write("/sys/module/suspend/parameters/pm_test_delay", "0")
	b.write("/sys/power/pm_test", "freezer")
	b.write("/sys/power/state", "freeze")
	b.startAgent()
	b.wantHungUp(3, "a suspend that no agent has seen")

	b.edge.Stop(t)
	b.v.Shutdown()
	b.v = vm.Start(t, b.machine)
	for i := range chips {
		plug(i)
	}
	b.startAgent()
	b.wantHungUp(4, "a reboot")
	b.edge.Stop(t)
}
