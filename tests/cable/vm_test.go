package cable

import (
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/cable"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/programtest"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/internal/vmagent"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestCableOnRealDrivers runs all cable checks that need real Linux drivers in a single VM. It is not parallel,
// because the VM is emulated, and its drivers and agent would time out under load.
func TestCableOnRealDrivers(t *testing.T) {
	secret := lab.NewSecret(t)
	files := vmagent.Files(t, secret)
	files["/bin/cable-program"] = cableProgram(t)
	ser2net := lab.FreeTCP(t)
	v := vm.Start(t, vm.Config{Name: "bench", Memory: 512, Files: files, NICs: []vm.NIC{vm.UserNet("tcp:" + ser2net + "-:2217")}, USBIP: true, Usr: true})

	control := func(name string, kind usbip.Kind, h cable.History) {
		t.Run("control/"+name, func(t *testing.T) { playCable(t, newCableControl(t, v, kind), nil, h) })
	}
	for _, name := range []string{"order", "speeds", "lock"} {
		control(name, usbip.CP2102N, cable.NewHistory(cableFixedHistories[name]))
	}
	// The cp210x driver does not report carrier changes, and does not support B0 in Linux 6.1.
	control("signals", usbip.FT232B, cable.NewHistory(cableFixedHistories["signals"]))
	control("B0", usbip.FT232B, cable.NewHistory("open; rts off; write a; speed 0; set 1200n81; write b; exit"))
	for seed := range seeds.Few(t, 3) {
		control(fmt.Sprint("SERIALSPAN_SEED=", seed), usbip.CP2102N, cable.GenerateCalls(seed))
	}

	t.Run("usb", func(t *testing.T) { playCableOnUSB(t, v, secret) })

	t.Run("pyserial/ser2net", func(t *testing.T) {
		chip := plugChip(t, v, usbip.CP2102N)
		config := "connection: &one\n  accepter: telnet(rfc2217),tcp,ipv4,0.0.0.0,2217\n  options: {kickolduser: true}\n  connector: serialdev(nouucplock),/dev/ttyUSB0,9600n81,local\n"
		if err := v.WriteFile("/run/ser2net.yaml", []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		server := v.Spawn("/usr/sbin/ser2net", "-d", "-u", "-c", "/run/ser2net.yaml")
		defer func() {
			_ = server.Signal(unix.SIGKILL)
			_, _ = server.Wait()
		}()

		wait.For(t, "ser2net", wait.Every(200*time.Millisecond, func() error {
			sockets, err := v.Run("cat", "/proc/net/tcp")
			if err == nil && !strings.Contains(sockets, ":08A9 ") {
				stdout, stderr := server.Output()
				return fmt.Errorf("it does not listen: %s%s", stdout, stderr)
			}
			return err
		}))
		checkPyserialRates(t, chip, ser2net)
	})

	t.Run("pyserial/SerialSpan", func(t *testing.T) {
		chip := plugChip(t, v, usbip.CP2102N)
		consumer, join := vmagent.StartConsumer(t, secret)
		join["secret_file"] = vmagent.SecretFile
		owner := vmagent.Start(t, v, "bench", lab.Settings{
			"node": lab.Settings{"name": "bench", "state_dir": "/run/state"}, "cluster": join,
			"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"vid": "10c4"}, "name": cableDevice, "line": "9600n81"}}},
		})
		defer owner.Stop(t)
		observe.WaitDeviceState(t, consumer.Client(), cableDevice, client.DeviceAvailable)

		address := lab.FreeTCP(t)
		consumer.MustRun("attach", cableDevice, "--rfc2217", address)
		checkPyserialRates(t, chip, address)
		owner.WantNoFalseAlarm(t)
	})
}

// pyserialRates opens a port at each baud rate, checks an echo and changes the stop bits. That makes pyserial
// resend all settings, and it fails if the server reports a different rate.
const pyserialRates = `import serial, sys
for rate in sys.argv[2:]:
    with serial.serial_for_url("rfc2217://%s?timeout=50" % sys.argv[1], int(rate), timeout=50) as port:
        for stop in 2, 1:
            port.write(b"e")
            assert port.read(1) == b"e", rate
            port.stopbits = stop
        print(rate, "works", flush=True)`

// checkPyserialRates runs pyserial against a CP2102N behind an RFC 2217 server, at five common baud rates.
func checkPyserialRates(t *testing.T, chip *usbip.Device, address string) {
	var echo sync.WaitGroup
	echo.Go(func() { _, _ = io.Copy(chip, chip) })
	defer echo.Wait()
	defer chip.SetDeadline(time.Unix(1, 0))
	if out, err := programtest.RunHere(t, []string{lab.PythonWithSerial(t), "-c", pyserialRates, address, "9600", "57600", "115200", "460800", "921600"}); err != nil {
		t.Fatalf("pyserial: %v\n%s", err, out)
	}
	// Each byte is sent with the settings of the last change before it.
	rates := map[uint64]uint32{}
	for _, c := range chip.History() {
		rates[c.After] = c.Line.Baud
	}
	for i, want := range []uint32{9600, 57553, 115384, 461538, 923076} {
		if got := rates[uint64(2*i+1)]; got != want {
			t.Errorf("the chip sent byte %d at %d baud, want %d", 2*i+1, got, want)
		}
	}
}

// plugChip plugs a chip in as /dev/ttyUSB0, until the test ends.
func plugChip(t *testing.T, v *vm.VM, kind usbip.Kind) *usbip.Device {
	chip := usbip.New(usbip.Config{Kind: kind})
	chip.SetModem(line.DCD)
	unplug := v.PlugUSB(chip)
	await := func(isPlugged bool) {
		wait.For(t, "ttyUSB0 to come or go", wait.Every(50*time.Millisecond, func() error {
			if _, err := v.ReadFile("/sys/bus/usb-serial/devices/ttyUSB0/tty/ttyUSB0/dev"); isPlugged != (err == nil) {
				return fmt.Errorf("it is there: %v", err == nil)
			}
			return nil
		}))
	}
	t.Cleanup(func() {
		unplug()
		_ = chip.Close()
		await(false)
	})
	await(true)
	return chip
}

// cableControl is the control case without SerialSpan: the program opens the Linux driver's tty directly.
type cableControl struct {
	t    *testing.T
	v    *vm.VM
	chip *usbip.Device

	mu    sync.Mutex
	heard []byte
}

func newCableControl(t *testing.T, v *vm.VM, kind usbip.Kind) *cableControl {
	c := &cableControl{t: t, v: v, chip: plugChip(t, v, kind)}
	_ = c.chip.SetDeadline(time.Unix(1, 0)) // makes reads non-blocking
	return c
}

func (c *cableControl) start() (net.Conn, func() error) {
	return startInGuest(c.t, c.v, "/dev/ttyUSB0")
}

// startInGuest is cableFixture.start for a tty of a virtual machine.
func startInGuest(t *testing.T, v *vm.VM, path string) (net.Conn, func() error) {
	const socket = "/run/program.sock"
	p := v.Spawn("setpriv", "--bounding-set", "-sys_admin", "cable-program", socket, "tty", path)
	ended := func() error {
		_, err := p.Wait()
		return err
	}
	t.Cleanup(func() {
		_ = p.Signal(unix.SIGKILL) // it may have ended
		_ = ended()
	})

	wait.For(t, "the program", func() error {
		if stdout, stderr := p.Output(); stdout == "" {
			return errors.New("it does not listen: " + stderr)
		}
		return nil
	})

	conn, err := net.Dial("unix", v.Forward(socket))
	if err != nil {
		t.Fatal(err)
	}
	return conn, ended
}

func (c *cableControl) disturb(s cable.Step, _ *cablePlayer) {
	switch s.Verb {
	case "say":
		if _, err := c.chip.Write([]byte(s.Argument)); err != nil {
			c.t.Fatal(err)
		}
	case "dcd":
		c.chip.SetModem(map[string]line.ModemLines{"on": line.DCD}[s.Argument])
	}
}

func (c *cableControl) far() (seen cable.Trace, inForce line.Settings, isBreaking bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var buf [256]byte
	n, _ := c.chip.Read(buf[:])
	c.heard = append(c.heard, buf[:n]...)

	var now usbip.Change
	next := uint64(0)
	for _, change := range append(c.chip.History(), usbip.Change{After: 1 << 62}) {
		for ; next < min(change.After, uint64(len(c.heard))); next++ {
			seen = append(seen, cable.Byte(c.heard[next], now.Line))
		}
		if change.After > next {
			break
		}
		if change.Modem != now.Modem {
			seen = append(seen, cable.Edge(change.Modem))
		}
		if change.Break && !now.Break {
			seen = append(seen, cable.Break())
		}
		now = change
	}
	return seen, now.Line, now.Break
}

func (c *cableControl) checkIdle(*cable.Model) error { return nil }
