package vm

import (
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestReplug runs the replug command on two remote sticks that programs have open. Only one is on a hub with
// per-port power switching. Both sessions must survive.
func TestReplug(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "garage", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, Udev: true, Disk: vm.NewDisk(t), Hub: true,
		Sticks: []vm.Stick{{ID: "a", Serial: "LAB-A1", Port: "8.2"}, {ID: "b", Serial: "LAB-B1", Port: "1"}},
	})
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"cluster": join,
		"devices": lab.Settings{"publish": "known", "rules": []lab.Settings{
			{"match": lab.Settings{"serial": "LAB-A1"}, "name": "at-hub"},
			{"match": lab.Settings{"serial": "LAB-B1"}, "name": "at-machine"},
		}},
	})

	for _, stick := range []struct {
		device, id, place string
		powered           bool // the stick keeps its power during the replug
	}{
		{"at-hub", "a", "1-8.2", false},
		{"at-machine", "b", "1-1", true},
	} {
		t.Run(stick.device, func(t *testing.T) {
			observe.WaitDeviceState(t, consumer.Client(), stick.device, client.DeviceAvailable)
			link := filepath.Join(consumer.Dir, stick.device)
			consumer.MustRun("attach", stick.device, "--pty", link, keepsPort)
			app := lab.OpenTTY(t, link)
			consumer.WaitAttachment(link, client.AttachmentConnected)
			traffic.Talk(t, app, v.Stick(stick.id), time.Second)
			before := observe.SessionOf(t, edge.Client, stick.device)

			opened, number := edge.Opened(stick.device), usbNumber(t, v, stick.place)
			note, err := consumer.Client().Replug(t.Context(), stick.device)
			if err != nil || (note != "") != stick.powered {
				t.Errorf("Replug() = %q, %v; want a note only if the stick keeps its power (%t)", note, err, stick.powered)
			}
			wait.For(t, "the agent to open the port again", func() error {
				if now := edge.Opened(stick.device); now == opened {
					return fmt.Errorf("the port was opened %d times, as before", now)
				}
				return nil
			})
			if same := usbNumber(t, v, stick.place) == number; same != stick.powered {
				t.Errorf("USB device number changed = %t, want %t", !same, !stick.powered)
			}

			consumer.WaitAttachment(link, client.AttachmentConnected)
			traffic.Talk(t, app, v.Stick(stick.id), time.Second)
			if after := observe.SessionOf(t, edge.Client, stick.device); after.ID != before.ID {
				t.Errorf("session after the replug = %+v, want the same ID as %+v", after, before)
			}

			_ = app.Close()
			consumer.MustRun("detach", link)
			// Time out before the 15 s hold expires, to prove that the close freed the device.
			wait.Within(t, "the device to be available", 10*time.Second, observe.CheckDeviceState(t, consumer.Client(), stick.device, client.DeviceAvailable))
		})
	}

	edge.Stop(t)
}

// usbNumber returns the kernel's device number for the device at a USB port. It changes each time the device is
// enumerated.
func usbNumber(t *testing.T, v *vm.VM, place string) string {
	t.Helper()
	text, err := v.ReadFile("/sys/bus/usb/devices/" + place + "/devnum")
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
