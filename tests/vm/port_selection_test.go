package vm

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"path/filepath"
	"slices"
	"strings"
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

// portSelectionFixture is a VM with ports that are hard to tell apart or that the agent must not use, and a consumer on the test
// host.
type portSelectionFixture struct {
	consumer *lab.Agent
	v        *vm.VM
	edge     *vmagent.Agent
	held     map[string]*heldPort // keyed by locking method
	board    *usbip.Device
	unplug   func() // unplugs the board
}

// heldPort is a port that another program locked before the agent started.
type heldPort struct {
	chip   *usbip.Device
	holder *vm.Process
	calls  int // length of the chip's history once the port was locked
}

// TestPortSelection checks that the agent picks the right ports. It covers two sticks without serial numbers, a stick
// that reappears as a different tty, and ports that the agent must leave alone.
func TestPortSelection(t *testing.T) {
	t.Parallel()
	secret := lab.NewSecret(t)
	consumer, join := vmagent.StartConsumer(t, secret)
	files := vmagent.Files(t, secret)
	maps.Copy(files, portTest(t))
	c := &portSelectionFixture{consumer: consumer, held: map[string]*heldPort{}, board: usbip.New(usbip.Config{Serial: "BOARD"})}
	c.v = vm.Start(t, vm.Config{
		Name: "bench", Files: files, NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Udev: true, Disk: vm.NewDisk(t),
		Sticks: []vm.Stick{{ID: "left", Port: "1"}, {ID: "right", Port: "2"}},
	})
	c.unplug = c.v.PlugUSB(c.board)
	waitTTY(t, c.v, "ttyACM0")

	rules := []lab.Settings{
		// A busy emulated machine can take longer than the default hold to enumerate these sticks again.
		{"match": lab.Settings{"vid": "0403"}, "name": "twin", "hold": "5m"},
		{"match": lab.Settings{"serial": "BOARD"}, "name": "board", "hold": "5m"},
		{"match": lab.Settings{"path": "/dev/ttyS0"}, "name": "console"},
		{"match": lab.Settings{"path": "/dev/ttyS1"}, "name": "phantom"},
	}
	for i, how := range []string{"flock", "exclusive"} {
		tty := fmt.Sprintf("ttyACM%d", 1+i)
		c.held[how] = c.hold(t, how, tty)
		rules = append(rules, lab.Settings{"match": lab.Settings{"serial": how}, "name": how, "dtr": "on", "rts": "on"})
	}
	c.edge = vmagent.Start(t, c.v, "bench", lab.Settings{"cluster": join, "devices": lab.Settings{"rules": rules}})

	t.Run("left alone", c.leftAlone)
	t.Run("held", c.heldByOthers)
	t.Run("twins", c.twins)
	t.Run("resets itself", c.softReset)
	c.edge.Stop(t)
}

// hold plugs in a device, and starts a process that locks it.
func (c *portSelectionFixture) hold(t *testing.T, how, tty string) *heldPort {
	t.Helper()
	h := &heldPort{chip: usbip.New(usbip.Config{Serial: how})}
	c.v.PlugUSB(h.chip)
	waitTTY(t, c.v, tty)
	h.holder = c.v.Spawn("/bin/port.test", "-test.run", "TestRealHold", "-test.timeout", "10m", "-tty", "/dev/"+tty, "-hold", how)
	wait.For(t, tty+" to be held", func() error {
		if out, _ := h.holder.Output(); !strings.Contains(out, "held") {
			return errors.New(out)
		}
		return nil
	})
	h.calls = len(h.chip.History())
	return h
}

// leftAlone checks that the consumer sees why the system console and a port without hardware are skipped.
func (c *portSelectionFixture) leftAlone(t *testing.T) {
	for name, why := range map[string]string{"console": "skipped: console", "phantom": "skipped: no hardware"} {
		observe.WaitDeviceState(t, c.consumer.Client(), name, client.DeviceFault)
		if d, err := observe.DeviceOf(t, c.consumer.Client(), name); err != nil || d.Detail != why {
			t.Errorf("%s is %+v, %v; want %q", name, d, err, why)
		}
	}
}

// heldByOthers checks ports that another process has locked. The agent must name that process and not touch the
// port. Once the lock is released, it must open the port only on request.
func (c *portSelectionFixture) heldByOthers(t *testing.T) {
	for how, h := range c.held {
		observe.WaitDeviceState(t, c.consumer.Client(), how, client.DeviceInUse)
		if d, err := observe.DeviceOf(t, c.consumer.Client(), how); err != nil || !strings.Contains(d.Detail, "is in use by port.test (pid ") {
			t.Errorf("device %s = %+v, %v; want its detail to name port.test", how, d, err)
		}
		if _, err := c.consumer.Run("signal", how, "dtr=off"); err == nil || !strings.Contains(err.Error(), "is in use by port.test (pid ") {
			t.Errorf("signal %s = %v, want an error that names port.test", how, err)
		}
		if changes := h.chip.History()[h.calls:]; len(changes) > 0 {
			t.Errorf("%s: the chip saw %+v while another program had it", how, changes)
		}

		if err := h.holder.Signal(unix.SIGKILL); err != nil {
			t.Error(err)
		}
		// The agent must notice that the process has exited. If it could not see the process, it would assume the
		// lock for 30 s.
		took := wait.Within(t, "the device to be available", 20*time.Second, observe.CheckDeviceState(t, c.consumer.Client(), how, client.DeviceAvailable))
		t.Logf("%s: available %v after the other program ended", how, took.Round(time.Millisecond))

		// The process's exit drops DTR and RTS, and a new open would raise both.
		opened := func() bool {
			return slices.ContainsFunc(h.chip.History()[h.calls:], func(c usbip.Change) bool { return c.Modem.Has(line.ModemOutputs) })
		}
		if opened() {
			t.Errorf("%s: the agent opened the port without a request", how)
		}
		if c.consumer.MustRun("signal", how, "dtr=off"); !opened() {
			t.Errorf("%s: the agent did not open the port for the signal command", how)
		}
	}
}

// twins checks that identical sticks are named by USB port, regardless of the order in which the kernel finds
// them.
func (c *portSelectionFixture) twins(t *testing.T) {
	sticks := map[string]string{"twin": "left", "twin-2": "right"}
	apps := map[string]lab.End{}
	for name := range sticks {
		observe.WaitDeviceState(t, c.consumer.Client(), name, client.DeviceAvailable)
		link := filepath.Join(c.consumer.Dir, name)
		c.consumer.MustRun("attach", name, "--pty", link, keepsPort)
		apps[name] = lab.OpenTTY(t, link)
		c.consumer.WaitAttachment(link, client.AttachmentConnected)
	}

	for name, id := range sticks {
		traffic.Talk(t, apps[name], c.v.Stick(id), 0)
		c.v.Unplug(id)
	}
	for name := range sticks {
		observe.WaitDeviceState(t, c.edge.Client, name, client.DeviceAway)
	}

	c.v.Plug("right", "2")
	waitTTY(t, c.v, "ttyUSB0")
	c.v.Plug("left", "1")
	for name, id := range sticks {
		observe.WaitDeviceState(t, c.edge.Client, name, client.DeviceInUse)
		traffic.Talk(t, apps[name], c.v.Stick(id), 0)
	}

	all, err := c.edge.Client.Devices(t.Context())
	for _, d := range all {
		if strings.HasPrefix(d.Name, "twin") && sticks[d.Name] == "" {
			t.Errorf("found the extra device %+v (%v), want only twin and twin-2", d, err)
		}
	}
	if n, err := c.v.ReadFile("/sys/class/tty/ttyUSB0/device/../../devpath"); err != nil || strings.TrimSpace(string(n)) != "2" {
		t.Errorf("ttyUSB0 is at USB port %q, %v; want 2, which shows that the ttys were swapped", n, err)
	}
}

// zwavetest.SoftReset replugs the board so that it gets a different tty. The session must continue, and data written in the
// meantime must arrive exactly once.
func (c *portSelectionFixture) softReset(t *testing.T) {
	observe.WaitDeviceState(t, c.consumer.Client(), "board", client.DeviceAvailable)
	link := filepath.Join(c.consumer.Dir, "board")
	c.consumer.MustRun("attach", "board", "--pty", link)
	app := lab.OpenTTY(t, link)
	c.consumer.WaitAttachment(link, client.AttachmentConnected)
	traffic.Talk(t, app, c.board, 300*time.Millisecond)
	before := sessionOnly(t, c.consumer.Client(), "board")

	c.unplug()
	observe.WaitDeviceState(t, c.edge.Client, "board", client.DeviceAway)
	another := usbip.New(usbip.Config{Serial: "ANOTHER"})
	c.v.PlugUSB(another)
	waitTTY(t, c.v, "ttyACM0")
	const text = "written while it was away"
	if _, err := io.WriteString(app, text); err != nil {
		t.Fatal(err)
	}

	c.v.PlugUSB(c.board)
	waitTTY(t, c.v, "ttyACM3")
	got := make([]byte, len(text))
	_ = c.board.SetDeadline(time.Now().Add(traffic.TripTime))
	if n, err := io.ReadFull(c.board, got); err != nil || string(got) != text {
		t.Fatalf("the board received %q, %v; want %q; the stick at its old path saw %+v", got[:n], err, text, another.History())
	}
	traffic.Talk(t, app, c.board, 300*time.Millisecond)
	if after := sessionOnly(t, c.consumer.Client(), "board"); after.ID != before.ID || after.Gaps > 2 {
		t.Errorf("the session is %+v, it was %+v; want the same with one gap each way at most", after, before)
	}
}

// sessionOnly returns the only session on the device. Unlike observe.SessionOf, it allows sessions on other devices.
func sessionOnly(t *testing.T, c *client.Client, device string) client.Session {
	t.Helper()
	all, err := c.Sessions(t.Context())
	var found []client.Session
	for _, s := range all {
		if s.Device == device {
			found = append(found, s)
		}
	}
	if err != nil || len(found) != 1 {
		t.Fatalf("sessions are %+v, %v; want one on %s", all, err, device)
	}
	return found[0]
}
