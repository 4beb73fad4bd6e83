package vm

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/programtest"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestProgramsOnUSB runs all --usb checks that need real Linux drivers in a single VM. It is not parallel, because
// the VM is emulated, and avrdude and stm32flash have short timeouts.
func TestProgramsOnUSB(t *testing.T) {
	secret := lab.NewSecret(t)
	owner := programtest.StartOwner(t, secret)
	join := lab.Settings{"join": []string{"127.0.0.1:" + owner.Port}}
	furnace := lab.NewTTY(t)
	cellar := lab.StartAgent(t, nil, "cellar", secret, lab.Settings{"mesh": lab.Settings{"listen": "127.0.0.1:0"}, "cluster": join, "devices": lab.Settings{
		"rules": []lab.Settings{{"match": lab.Settings{"path": furnace.Path}, "name": "furnace", "hold": "3m"}},
	}})
	status, err := cellar.Client().Status(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	g := startUSBGuest(t, secret, "10.0.2.2:"+owner.Port, strings.Replace(status.Listen, "127.0.0.1", "10.0.2.2", 1))

	t.Run("programs", func(t *testing.T) {
		programtest.RunCases(t, owner, programtest.WayUSB, func(t *testing.T, device string) programtest.Runner {
			link := g.Attach(t, device)
			return func(args ...string) (string, error) {
				args = slices.Clone(args)
				args[slices.Index(args, "{}")] = link
				p := g.Spawn(append([]string{"timeout", fmt.Sprint(programtest.Timeout.Seconds())}, args...)...)
				_, err := p.Wait()
				stdout, stderr := p.Output()
				return stdout + stderr, err
			}
		})
	})

	t.Run("tty", func(t *testing.T) { checkTTY(t, g) })
	t.Run("traffic", func(t *testing.T) {
		length := 6 * time.Second
		if seeds.IsFresh(t) {
			length = 10 * time.Minute
		}
		checkTraffic(t, g, furnace, length, seeds.One(t))
	})
}

func startUSBGuest(t *testing.T, secret string, join ...string) *vmagent.USBGuest {
	files := vmagent.Files(t, secret)
	for _, name := range []string{"/etc/avrdude.conf", "/etc/passwd", "/etc/group"} {
		files[name] = name
	}
	v := vm.Start(t, vm.Config{Name: "desk", Memory: 512, Files: files, NICs: []vm.NIC{vm.UserNet()}, USBIP: true, Usr: true})
	vmagent.StartKeeper(t, v)
	g := vmagent.NewUSBGuest(t, v, lab.Settings{
		"cluster": lab.Settings{"join": join},
		"devices": lab.Settings{"rules": []lab.Settings{
			{"match": lab.Settings{"vid": "0403", "pid": "6001"}, "name": "adapter", "rts": "off"},
			{"match": lab.Settings{"path": "/dev/ttyUSB0"}, "name": "first"},
		}},
		"attachments": []lab.Settings{{"device": "furnace", "usb": true}},
	})
	g.StartAgent()
	return g
}

// ttyScript exercises the tty features that the real programs do not use. It sends a byte after each step.
const ttyScript = `import fcntl, serial, struct, sys, termios
s = serial.Serial(sys.argv[1], 300, 7, "O", 2, timeout=170)
s.write(b"a"); s.read(1)
s.bytesize, s.parity, s.stopbits, s.rtscts, s.baudrate = 8, "N", 1, True, 3000000
s.write(b"b"); s.read(1)
s.baudrate = 250000
fcntl.ioctl(s.fd, termios.TIOCSETD, struct.pack("i", 27)); fcntl.ioctl(s.fd, termios.TIOCSETD, struct.pack("i", 0)) # N_NULL
s.write(b"c")
fcntl.ioctl(s.fd, termios.TIOCMIWAIT, termios.TIOCM_CTS)
print("dsr", s.dsr, "cd", s.cd)`

// checkTTY checks a virtual stick's tty. Its device is a simulated FTDI adapter, also on vhci-hcd, that the
// guest's own agent publishes.
func checkTTY(t *testing.T, g *vmagent.USBGuest) {
	adapter := usbip.New(usbip.Config{Kind: usbip.FT232B, Manufacturer: "FTDI", Serial: "A1"})
	adapter.SetModem(line.DSR)
	defer g.PlugUSB(adapter)()
	wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, g.Agent.Client, "adapter", client.DeviceAvailable))
	command := func(args ...string) string {
		return g.MustRun(append([]string{"serialspan"}, args...)...)
	}

	command("attach", "adapter", "--usb=/tmp/tty", "--mode", "0640", "--group", "dialout", "--line", "4800e71")
	have := g.MustRun("sh", "-c", "readlink /tmp/tty; readlink -f /tmp/tty; stat -Lc '%a %U %G' /tmp/tty")
	if !regexp.MustCompile(`^/dev/serial/by-id/usb-SerialSpan_adapter_\w{8}-if00-port0\n/dev/ttyUSB\d+\n640 root dialout\n$`).MatchString(have) {
		t.Errorf("want a by-id link to a ttyUSB with mode 640 and owner root:dialout, got:\n%s", have)
	}

	attached := len(adapter.History())
	if have := g.MustRun("stty", "-F", "/tmp/tty", "-a"); !regexp.MustCompile(`(?s)speed 4800 .*\sparenb -parodd -cmspar cs7 .* -echo `).MatchString(have) {
		t.Errorf("want a new tty to have 4800e71 and no echo, got:\n%s", have)
	}
	wait.Within(t, "that open and close to reach the adapter", programtest.Timeout, func() error { // the registry may not show the open yet
		since := adapter.History()[attached:]
		if !slices.ContainsFunc(since, func(c usbip.Change) bool { return c.Modem == line.DTR }) || since[len(since)-1].Modem != 0 {
			return fmt.Errorf("it has seen %+v", since)
		}
		return nil
	})

	wait.Within(t, "the device to be available", programtest.Timeout, observe.CheckDeviceState(t, g.Agent.Client, "adapter", client.DeviceAvailable))
	before := len(adapter.History())
	g.MustRun("stty", "-F", "/tmp/tty")
	wait.For(t, "an open and a close to move DTR, and not the fixed RTS", func() error {
		var outputs []line.ModemLines
		for _, c := range adapter.History()[before-1:] {
			outputs = append(outputs, c.Modem)
		}
		if outputs = slices.Compact(outputs); !slices.Equal(outputs, []line.ModemLines{0, line.DTR, 0}) {
			return fmt.Errorf("the outputs were %v", outputs)
		}
		return nil
	})

	program := g.Spawn("timeout", "180", lab.SystemPython, "-c", ttyScript, "/tmp/tty")
	_ = adapter.SetDeadline(time.Now().Add(programtest.Timeout))
	for i, want := range []string{"300o72", "3000000n81/rtscts", "250000n81/rtscts"} {
		if _, err := adapter.Read(make([]byte, 1)); err != nil || adapter.State().Line.String() != want {
			t.Errorf("step %d: the adapter has %v, want %s; %v", i, adapter.State().Line, want, err)
		}
		_, _ = adapter.Write([]byte("."))
	}

	inputs := line.DSR
	wait.Within(t, "TIOCMIWAIT to end", programtest.Timeout, func() error {
		if inputs ^= line.CTS; program.Running() {
			adapter.SetModem(inputs)
			return errors.New("the program waits")
		}
		return nil
	})
	if out, err := program.Wait(); err != nil || out != "dsr True cd False\n" {
		t.Errorf("the program printed %q, %v; want dsr True cd False", out, err)
	}

	devices, err := g.Agent.Client.Devices(t.Context())
	if devices = slices.DeleteFunc(devices, func(d client.Device) bool { return d.Node != "desk" }); err != nil || len(devices) != 1 {
		t.Errorf("the guest publishes %+v, %v; want one device", devices, err)
	}
	if _, err := g.Run("serialspan", "publish", "/tmp/tty"); err == nil || !strings.Contains(err.Error(), "virtual stick") {
		t.Errorf("publishing a virtual stick returned %v, want a refusal", err)
	}

	command("detach", "/tmp/tty")
	if have := g.MustRun("sh", "-c", "ls /tmp /dev/serial/by-id; cat /sys/bus/usb/devices/*/product"); strings.Contains(have, "adapter") || strings.Contains(have, "tty") {
		t.Errorf("the link or the virtual stick still exists after detach:\n%s", have)
	}
}

// checkTraffic sends data from the device at 115,200 bit/s, which a program in the guest echoes. Nothing may be
// lost while the guest's network is cut repeatedly and its agent restarts twice.
func checkTraffic(t *testing.T, g *vmagent.USBGuest, device *lab.TTY, length time.Duration, seed uint64) {
	const link, tick, perTick = "/dev/serialspan/furnace", 100 * time.Millisecond, 1152
	status := func() (client.Attachment, error) {
		all, err := g.Agent.Client.Attachments(t.Context())
		if at := slices.IndexFunc(all, func(a client.Attachment) bool { return a.Where == link }); at >= 0 {
			return all[at], nil
		}
		return client.Attachment{}, fmt.Errorf("attachments are %+v, %v", all, err)
	}
	await := func(state client.AttachmentState) {
		wait.Within(t, "the attachment to be "+string(state), programtest.Timeout, func() error {
			a, err := status()
			if _, missing := g.Run("test", "-c", link); err == nil && (missing != nil || a.State != state) {
				err = fmt.Errorf("attachment = %+v; check of its tty: %v", a, missing)
			}
			return err
		})
	}

	await(client.AttachmentReady)
	program := g.Spawn("sh", "-c", "exec 3<>$0; exec cat <&3 >&3", link)
	await(client.AttachmentConnected)

	parts := int(length / tick)
	stream, released, errs := lab.NewStream("the echo", seed, parts*perTick), make(chan struct{}, parts), make([]error, 2)
	_ = device.SetDeadline(time.Now().Add(length + programtest.Timeout))
	var running sync.WaitGroup
	running.Go(func() { errs[0] = stream.Send(device, parts, released) })
	running.Go(func() { errs[1] = stream.Receive(device) })

	random, cuts, cutUntil := rand.New(rand.NewPCG(seed, 0)), 0, 0
	pace := time.NewTicker(tick)
	defer pace.Stop()
	for part := range parts {
		released <- struct{}{}
		switch <-pace.C; {
		case part == parts/3 || part == 2*parts/3:
			g.Agent.Stop(t)
			g.StartAgent()
		case part%200 == 5: // cut every 20 s, for up to 8 s
			cuts, cutUntil = cuts+1, part+5+random.IntN(min(75, parts/8))
			g.SetLink("eth0", false)
		}
		if part == cutUntil {
			g.SetLink("eth0", true)
		}
	}

	running.Wait()
	a, err := status()
	t.Logf("%v: %d of %d bytes came back in order; %d cuts, 2 restarts, %d resumes, %d gaps", length, stream.Total(), parts*perTick, cuts, a.Resumed, a.Gaps)
	if err = errors.Join(append(errs, err)...); err != nil {
		t.Errorf("echo the stream and get the attachment: %v", err)
	}
	if a.Gaps != 0 || a.Lost != 0 {
		t.Errorf("attachment = %+v, want no gaps and no lost bytes", a)
	}
	if !program.Running() {
		t.Error("the echo program exited, want it to keep running")
	}
}
