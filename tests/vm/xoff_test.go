package vm

import (
	"net"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestStoppedUART lets a radio on an onboard UART send XOFF and never XON. The next program must still be able to
// write, and data that the previous program left in the driver must not reach the radio.
func TestStoppedUART(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "pi", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "hat", UART: true}},
	})
	edge := vmagent.Start(t, v, "pi", lab.Settings{"cluster": join, "devices": lab.Settings{"rules": []lab.Settings{
		{"match": lab.Settings{"path": "/dev/ttyS1"}, "name": "hat", "kind": "zigbee"},
	}}})
	observe.WaitDeviceState(t, consumer.Client(), "hat", client.DeviceAvailable)
	if d, err := observe.DeviceOf(t, consumer.Client(), "hat"); err != nil || d.Profile != "zigbee" {
		t.Errorf("device = %+v, %v; want the profile zigbee", d, err)
	}

	at, err := consumer.Client().Attach(t.Context(), client.AttachmentSpec{Device: "hat", TCP: "127.0.0.1:0", Line: line.Settings{Baud: 115200, DataBits: 8, Flow: line.FlowXONXOFF}, Ephemeral: true})
	if err != nil {
		t.Fatal(err)
	}
	radio := v.Stick("hat")
	begin := func() net.Conn {
		app, err := net.Dial("tcp", at.Where)
		if err != nil {
			t.Fatal(err)
		}
		consumer.WaitAttachment(at.Where, client.AttachmentConnected)
		return app
	}
	say := func(from lab.End, text string, to lab.End) {
		t.Helper()
		if err := to.SetDeadline(time.Now().Add(traffic.TripTime)); err != nil {
			t.Fatal(err)
		}
		if err := traffic.Pass(from, to, text); err != nil {
			t.Fatalf("send %q: %v", text, err)
		}
	}

	first := begin()
	say(first, "hello", radio)
	if _, err := radio.Write([]byte{0x13}); err != nil {
		t.Fatal(err)
	}
	say(radio, "stopped", first) // once this arrives, the XOFF has been processed
	if _, err := first.Write([]byte("UNLOCK")); err != nil {
		t.Fatal(err)
	}
	_ = first.Close()
	// Time out before the 15 s hold expires, to prove that the close freed the device.
	wait.Within(t, "the device to be available", 10*time.Second, observe.CheckDeviceState(t, consumer.Client(), "hat", client.DeviceAvailable))

	second := begin()
	say(second, "LOCK", radio)
	_ = second.Close()
	edge.Stop(t)
}
