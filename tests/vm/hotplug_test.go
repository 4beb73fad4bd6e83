package vm

import (
	"errors"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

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

// TestSessionOutlivesUnplug moves an FTDI adapter between USB ports while a program has it open. Data written
// while it is unplugged must arrive exactly once, in the same session.
func TestSessionOutlivesUnplug(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "garage", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, Udev: true, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "a", Serial: "LAB-A1", Port: "1"}},
	})
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"cluster": join,
		"devices": lab.Settings{"publish": "known", "rules": []lab.Settings{
			{"match": lab.Settings{"vid": "0403"}, "name": "meter", "line": "57600n81", "dtr": "off", "rts": "on"},
		}},
	})

	meter := v.Stick("a")
	s := &usbStick{device: "meter", modem: line.RTS, end: meter, state: meter.State}
	observe.WaitDeviceState(t, consumer.Client(), s.device, client.DeviceAvailable)
	link := filepath.Join(consumer.Dir, s.device)
	consumer.MustRun("attach", s.device, "--pty", link, keepsPort)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	traffic.Talk(t, app, meter, time.Second)
	before := observe.SessionOf(t, edge.Client, s.device)

	timer := "/sys/bus/usb-serial/devices/ttyUSB0/latency_timer"
	if text, err := v.ReadFile(timer); err != nil || strings.TrimSpace(string(text)) != "1" {
		t.Errorf("the latency timer is %q, %v; want 1", text, err)
	}

	var idle []time.Duration
	for _, place := range []string{"3", "2", "1", "3", "2", "1"} {
		idle = append(idle, replug(t, v, edge, app, place))
	}
	if median(idle) > replugIdleTime {
		t.Errorf("idle times from plug-in to data = %v, want a median of at most %v", idle, replugIdleTime)
	}
	after := observe.SessionOf(t, edge.Client, s.device)
	if after.ID != before.ID {
		t.Errorf("session after the replugs = %+v, want the same ID as %+v", after, before)
	}

	// The adapter loses its settings when unplugged, so the agent must have restored them.
	state, err := meter.State()
	if err == nil && (state.Modem != s.modem || state.Line.Baud == 0) {
		err = errors.New("it is not set")
	}
	if err != nil {
		t.Errorf("adapter state = %+v (%v), want modem lines %v and a baud rate", state, err, s.modem)
	}

	_ = app.Close()
	edge.Stop(t)
}

// replugIdleTime is how long an emulated machine may sit idle between the plug and the data. It includes the
// kernel's delays for a new USB device. It excludes processor time, which depends on the emulator's speed.
const replugIdleTime = time.Second

// replug unplugs stick "a", writes to the program's port, and plugs the stick into the given USB port. It returns
// the VM's idle time until the data arrived.
func replug(t *testing.T, v *vm.VM, edge *vmagent.Agent, app lab.End, place string) time.Duration {
	t.Helper()
	meter := v.Stick("a")
	v.Unplug("a")
	observe.WaitDeviceState(t, edge.Client, "meter", client.DeviceAway)
	const want = "written while away"
	if err := app.SetDeadline(time.Now().Add(traffic.TripTime)); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(app, want); err != nil {
		t.Fatal(err)
	}

	idle, start := v.Idle(), time.Now()
	v.Plug("a", place)
	got := make([]byte, len(want))
	if err := meter.SetDeadline(time.Now().Add(traffic.TripTime)); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(meter, got); err != nil || string(got) != want {
		t.Fatalf("read at USB port %s = %q, %v; want %q", place, got[:n], err, want)
	}
	took := time.Since(start)
	idle = v.Idle() - idle

	if _, err := io.WriteString(meter, "ok"); err != nil {
		t.Fatal(err)
	}
	if n, err := io.ReadFull(app, got[:2]); err != nil || string(got[:n]) != "ok" {
		t.Fatalf("the response at USB port %s = %q, %v; want ok", place, got[:n], err)
	}

	transfers, err := meter.Transfers()
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("at port %s: %s, data after %v, %v of them idle", place, stages(transfers, start), took.Round(time.Millisecond), idle)
	return idle
}

// stages describes how long after plug-in a device was detected, bound to a driver, opened and configured.
func stages(transfers []usbip.Transfer, plugged time.Time) string {
	var seen, configured, opened, set time.Duration
	for _, tr := range transfers {
		at := tr.At.Round(0).Sub(plugged.Round(0)) // recorded times have no monotonic clock reading
		switch {
		case at < 0:
			continue
		case seen == 0:
			seen = at
		case tr.IsConfiguration():
			configured = at
		case !tr.IsStandard() && opened == 0 && configured != 0 && at > configured+20*time.Millisecond:
			opened = at
		}
		if !tr.IsStandard() && !tr.ToHost() {
			set = at
		}
	}
	const ms = time.Millisecond
	return fmt.Sprintf("seen after %v, driver after %v, opened after %v, set after %v", seen.Round(ms), configured.Round(ms), opened.Round(ms), set.Round(ms))
}

// TestModemLines checks that modem line changes are reported with real drivers: cdc_acm signals them, while cp210x
// must be polled. Closing the port must end the wait in both cases.
func TestModemLines(t *testing.T) {
	v := vm.Start(t, vm.Config{Files: portTest(t), USBIP: true})
	for _, d := range []struct {
		tty    string
		device *usbip.Device
		always line.ModemLines // lines that the chip lacks and the driver reports as always on
		late   time.Duration
	}{
		{"/dev/ttyACM0", usbip.New(usbip.Config{}), line.CTS, time.Second},
		{"/dev/ttyUSB0", usbip.New(usbip.Config{Kind: usbip.CP2102}), 0, 3 * time.Second},
	} {
		unplug := v.PlugUSB(d.device)
		wait.For(t, d.tty, func() error {
			_, err := v.ReadFile("/sys/class/tty/" + filepath.Base(d.tty) + "/dev")
			return err
		})

		p := v.Spawn("/bin/port.test", "-test.run", "TestRealModem", "-test.timeout", "60s", "-tty", d.tty, "-changes", "3")
		seen := func(text string) time.Duration {
			return wait.For(t, d.tty+" to show "+text, func() error {
				if out, _ := p.Output(); strings.Contains(out, text) {
					return nil
				} else if p.Running() {
					return errors.New("it shows " + out)
				}
				out, err := p.Wait()
				t.Fatalf("the test in the guest ended: %v\n%s", err, out)
				return err
			})
		}

		all := "modem " + d.always.String() + "\n"
		seen(all)
		for _, on := range []line.ModemLines{line.DCD, line.DCD | line.DSR, line.DSR} {
			d.device.SetModem(on)
			all += "modem " + (on | d.always).String() + "\n"
			if took := seen(all); took > d.late {
				t.Errorf("%s: the change to %v was reported after %v, want at most %v", d.tty, on, took, d.late)
			} else {
				t.Logf("%s: %v was told after %v", d.tty, on, took.Round(time.Millisecond))
			}
		}

		if out, err := p.Wait(); err != nil {
			t.Errorf("run TestRealModem on %s: %v\n%s", d.tty, err, out)
		}
		unplug()
	}
}

// portTest builds the test binary of package port, whose TestReal* tests use the guest's drivers, and returns it
// as a vm.Config file.
func portTest(t *testing.T) map[string]string {
	t.Helper()
	program := lab.Built(t, "port.test", func(path string) *exec.Cmd {
		return lab.Go(t, "test", "-vet=off", "-c", "-o", path, "./bridge/internal/kernel/port")
	})
	return map[string]string{"/bin/port.test": program}
}
