package vm

import (
	"errors"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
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

// TestStalledAdapter stalls a USB adapter. After "urb stopped: -32", Linux reads nothing from the tty until it is
// reopened. Restarting the program fixes that for a local Zigbee stick, and must also fix it through the agents
// with default settings. The test is not parallel, because the agent distinguishes writes by the pauses between
// them.
func TestStalledAdapter(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "shed", Files: vmagent.Files(t, secret), Programs: []string{"socat"}, NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Disk: vm.NewDisk(t),
	})
	stick := usbip.New(usbip.Config{Kind: usbip.CP2102N, Manufacturer: "ITead", Product: "Sonoff Zigbee 3.0 USB Dongle Plus"})
	v.PlugUSB(stick)
	waitTTY(t, v, "ttyUSB0")

	t.Run("cable", func(t *testing.T) {
		stallAndRestart(t, stick, func() (lab.End, func()) { return openInGuest(t, v, "/dev/ttyUSB0") })
		if !strings.Contains(v.Console(), "urb stopped: -32") {
			t.Error("the kernel has not reported the stall")
		}
	})

	const device = "shed-zigbee"
	edge := vmagent.Start(t, v, "shed", lab.Settings{"cluster": join, "devices": lab.Settings{"publish": "known", "rules": []lab.Settings{
		{"match": lab.Settings{"serial": "meter"}, "name": "meter", "close_unused": true},
	}}})
	observe.WaitDeviceState(t, consumer.Client(), device, client.DeviceAvailable)
	link := filepath.Join(consumer.Dir, device)
	consumer.MustRun("attach", device, "--pty", link)

	// With HUPCL, which node-serialport sets by default, each restart also moves DTR and RTS.
	for _, flag := range []string{"-hupcl", "hupcl"} {
		t.Run("PTY with "+flag, func(t *testing.T) {
			stallAndRestart(t, stick, func() (lab.End, func()) {
				app := lab.OpenTTY(t, link)
				if out, err := exec.Command("stty", "-F", link, flag).CombinedOutput(); err != nil {
					t.Fatalf("stty: %v: %s", err, out)
				}
				consumer.WaitAttachment(link, client.AttachmentConnected)
				return app, func() {
					_ = app.Close()
					observe.WaitDeviceState(t, edge.Client, device, client.DeviceAvailable)
				}
			})
		})
	}
	if opens := edge.Opened(device); opens != 3 {
		t.Errorf("the agent opened the port %d times, want once and once more for each stall", opens)
	}

	t.Run("close_unused", func(t *testing.T) { stallWithCloseUnused(t, v, consumer, edge) })
	edge.Stop(t)
}

// stallWithCloseUnused follows the manual's advice for a device that the agent does not reopen by itself.
// The other advice, replug, cannot be tried here: a USB/IP device does not return after its port loses power.
func stallWithCloseUnused(t *testing.T, v *vm.VM, consumer *lab.Agent, edge *vmagent.Agent) {
	const device = "meter"
	adapter := usbip.New(usbip.Config{Kind: usbip.CP2102, Serial: device})
	v.PlugUSB(adapter)
	observe.WaitDeviceState(t, consumer.Client(), device, client.DeviceAvailable)
	link := filepath.Join(consumer.Dir, device)
	consumer.MustRun("attach", device, "--pty", link)
	stallAndRestart(t, adapter, func() (lab.End, func()) {
		app := lab.OpenTTY(t, link)
		consumer.WaitAttachment(link, client.AttachmentConnected)
		return app, func() {
			_ = app.Close()
			wait.Until(t, "the agent to close the port", func() bool {
				_, log := edge.Output()
				return strings.Contains(log, "port closed, no longer in use")
			})
		}
	})
}

// stallAndRestart stalls the stick while a program uses it. After three unanswered requests, it restarts the
// program and checks that the stick works again.
func stallAndRestart(t *testing.T, stick *usbip.Device, start func() (app lab.End, stop func())) {
	request := func(app lab.End, response string) {
		traffic.SendText(t, app, "request")
		traffic.ReadThrough(t, stick, "request")
		traffic.SendText(t, stick, response)
	}

	app, stop := start()
	traffic.Talk(t, app, stick, 0)
	before := stick.State()

	stick.StallReads()
	for range 3 {
		request(app, "unheard")
		_ = app.SetDeadline(time.Now().Add(time.Second))
		if n, err := app.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("read from the stalled stick: %d bytes, %v; want a timeout", n, err)
		}
	}
	stop()

	app, stop = start()
	defer stop()
	request(app, "revived")
	traffic.ReadThrough(t, app, "revived") // the chip may still have the earlier responses
	traffic.Talk(t, app, stick, time.Second)
	if after := stick.State(); after != before {
		t.Errorf("chip settings after the restart = %+v, want %+v", after, before)
	}
}

// openInGuest opens a tty of the guest with socat, as a local program does.
func openInGuest(t *testing.T, v *vm.VM, tty string) (app lab.End, stop func()) {
	t.Helper()
	const socket = "/run/cable.sock"
	socat := v.Spawn("socat", "-d", "-d", tty+",raw,echo=0,b115200", "UNIX-LISTEN:"+socket)
	wait.For(t, "socat to listen", func() error {
		if _, log := socat.Output(); !strings.Contains(log, "listening on") {
			return errors.New(log)
		}
		return nil
	})
	conn, err := net.Dial("unix", v.Forward(socket))
	if err != nil {
		t.Fatal(err)
	}
	return conn, func() {
		_ = conn.Close()
		if _, err := socat.Wait(); err != nil {
			t.Error(err)
		}
	}
}
