package vm

import (
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/traffic"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/wait"
)

// usbStick is the device side of a USB stick in the VM.
type usbStick struct {
	device   string // published name
	hardware registry.Hardware
	modem    line.ModemLines // expected DTR and RTS
	end      lab.End
	state    func() (chip.State, error)
	unplug   func()
	plug     func() // plugs it back into the same port
}

// TestUSBSticks publishes three devices with real USB serial drivers: two FTDI adapters, one without a serial
// number, and a Z-Wave stick that has no rule. The agent's settings must reach each device. The test needs no
// root, because the VM uses QEMU's user networking.
func TestUSBSticks(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	v := vm.Start(t, vm.Config{
		Name: "garage", Files: vmagent.Files(t, secret), NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Udev: true, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "a", Serial: "LAB-A1", Port: "1"}, {ID: "b", Port: "2"}},
	})
	sticks := plugSticks(t, v)
	edge := vmagent.Start(t, v, "garage", lab.Settings{
		"cluster": join,
		"devices": lab.Settings{"publish": "known", "rules": []lab.Settings{
			{"match": lab.Settings{"vid": "0403", "pid": "6001", "serial": "LAB-A1"}, "name": "{{.Node}}-meter", "dtr": "off", "rts": "off"},
			{"match": lab.Settings{"vid": "0403", "port": "1-2"}, "name": "furnace", "dtr": "on", "rts": "off"},
		}},
	})

	for _, s := range sticks {
		t.Run(s.device, func(t *testing.T) { useStick(t, consumer, s) })
	}
	edge.WantNoFalseAlarm(t)

	edge.Stop(t)
	// DTR and RTS must be unchanged after the agent exits. Closing a port with HUPCL would drop them.
	for _, s := range sticks {
		wantState(t, s)
	}
}

// plugSticks plugs in the Z-Wave stick, and returns it with the VM's two FTDI adapters.
func plugSticks(t *testing.T, v *vm.VM) []*usbStick {
	t.Helper()
	uzb := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200, Product: "UZB"})
	zwave := &usbStick{
		device: "garage-zwave", hardware: registry.Hardware{VID: "0658", PID: "0200", Interface: "00"}, modem: line.DTR | line.RTS,
		end: uzb, state: func() (chip.State, error) { return uzb.State(), nil },
	}
	zwave.plug = func() { zwave.unplug = v.PlugUSB(uzb) }
	zwave.unplug = v.PlugUSB(uzb)

	meter, furnace := v.Stick("a"), v.Stick("b")
	return []*usbStick{
		{
			device: "garage-meter", hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: "LAB-A1", Interface: "00", Port: "1-1"},
			end: meter, state: meter.State,
			unplug: func() { v.Unplug("a") }, plug: func() { v.Plug("a", "1") },
		},
		{
			device: "furnace", hardware: registry.Hardware{VID: "0403", PID: "6001", Interface: "00", Port: "1-2"}, modem: line.DTR,
			end: furnace, state: furnace.State,
			unplug: func() { v.Unplug("b") }, plug: func() { v.Plug("b", "2") },
		},
		zwave,
	}
}

// useStick attaches a device, and checks that it works before and after a replug.
func useStick(t *testing.T, consumer *lab.Agent, s *usbStick) {
	observe.WaitDeviceState(t, consumer.Client(), s.device, client.DeviceAvailable)
	d, err := observe.DeviceOf(t, consumer.Client(), s.device)
	if err != nil {
		t.Fatal(err)
	}
	want := s.hardware
	if want.Port == "" {
		want.Port = d.Hardware.Port // the virtual controller's bus number varies
	}
	if d.Node != "garage" || d.Hardware != want || d.Hardware.Port == "" {
		t.Errorf("device is %+v, want one of garage with hardware %+v", d, want)
	}

	link := filepath.Join(consumer.Dir, s.device)
	consumer.MustRun("attach", s.device, "--pty", link, keepsPort)
	app := lab.OpenTTY(t, link)
	consumer.WaitAttachment(link, client.AttachmentConnected)
	wantState(t, s)
	trips, worst := traffic.Talk(t, app, s.end, time.Second)
	t.Logf("%d round trips, the longest %v", trips, worst.Round(time.Millisecond))
	lab.Exchange(t, app, s.end, 8<<10)

	s.unplug()
	// Time out before the 30 s port scan and registry sync, to prove that the unplug is announced immediately.
	took := wait.Within(t, "the device to be away", 10*time.Second, observe.CheckDeviceState(t, consumer.Client(), s.device, client.DeviceAway))
	t.Logf("away %v after the plug was pulled", took.Round(time.Millisecond))

	start := time.Now()
	s.plug()
	consumer.WaitAttachment(link, client.AttachmentConnected)
	wantState(t, s)
	traffic.Talk(t, app, s.end, time.Second)
	t.Logf("in use again by the same application %v after it was plugged in", time.Since(start).Round(time.Millisecond)-time.Second)

	_ = app.Close()
	consumer.MustRun("detach", link)
	// Time out before the 15 s hold expires, to prove that the close freed the device.
	wait.Within(t, "the device to be available", 10*time.Second, observe.CheckDeviceState(t, consumer.Client(), s.device, client.DeviceAvailable))
}

// wantState waits until the chip has the default line settings and the expected modem lines.
func wantState(t *testing.T, s *usbStick) {
	t.Helper()
	want := chip.State{Line: line.Default(), Modem: s.modem}
	wait.For(t, "the settings at "+s.device, func() error {
		state, err := s.state()
		if err == nil && state != want {
			err = errors.New(fmt.Sprint(state, ", want ", want))
		}
		return err
	})
}
