package vm

import (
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

// TestByIDRuleOutlivesReplug replugs a stick whose rule matches a /dev/serial/by-id link. The agent sees the stick
// before udev creates the link, but the device must keep its name, session and history. The test is not parallel,
// because the agent waits only 5 s for udev.
func TestByIDRuleOutlivesReplug(t *testing.T) {
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{Name: "garage", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Udev: true, Disk: vm.NewDisk(t)})
	// Without its rule, this stick would be published as garage-zwave.
	stick := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200, Manufacturer: "Sigma", Product: "UZB"})
	const byID = "/dev/serial/by-id/usb-Sigma_UZB-if00"
	hasLink := func() bool {
		v.SettleUdev()
		_, err := v.Run("udevadm", "info", byID)
		return err == nil
	}

	unplug := v.PlugUSB(stick)
	wait.Until(t, "udev to create the link", hasLink)
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"cluster": join,
		"devices": lab.Settings{"publish": "known", "rules": []lab.Settings{
			{"match": lab.Settings{"path": byID}, "name": "lock", "history": "64kB", "hold": "2m"},
		}},
	})

	observe.WaitDeviceState(t, consumer.Client(), "lock", client.DeviceAvailable)
	link := filepath.Join(consumer.Dir, "lock")
	consumer.MustRun("attach", "lock", "--pty", link, keepsPort)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	const early = "before the first replug\n"
	traffic.SendText(t, stick, early)
	traffic.ReadThrough(t, app, early)
	before := observe.SessionOf(t, edge.Client, "lock")

	for _, delay := range []time.Duration{0, time.Second} {
		unplug()
		observe.WaitDeviceState(t, edge.Client, "lock", client.DeviceAway)
		wait.Until(t, "udev to remove the link", func() bool { return !hasLink() })

		opened := edge.Opened("lock")
		if delay == 0 {
			unplug = v.PlugUSB(stick)
		} else {
			resume := v.PauseUdev()
			unplug = v.PlugUSB(stick)
			waitTTY(t, v, "ttyACM0")
			lab.Pass(t, delay)
			resume()
		}

		wait.Until(t, "the agent to reopen the port", func() bool { return edge.Opened("lock") > opened })
		if _, log := edge.Output(); strings.Contains(log, "device withdrawn") || strings.Contains(log, "garage-zwave") {
			t.Fatalf("with udev delayed by %v, the device was withdrawn or published under its default name", delay)
		}
		consumer.WaitAttachment(link, client.AttachmentConnected)
		traffic.Talk(t, app, stick, 0)
	}

	if after := observe.SessionOf(t, edge.Client, "lock"); after.ID != before.ID {
		t.Errorf("session after the replugs = %+v, want the same ID as %+v", after, before)
	}
	if history := consumer.MustRun("history", "lock", "--text"); !strings.Contains(history, early) {
		t.Errorf("the history has lost its first line:\n%s", history)
	}
	_ = app.Close()
	edge.Stop(t)
}
