package vm_test

import (
	"bytes"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/usbip"
	"github.com/serialspan/serialspan/tests/internal/usbip/chip"
	"github.com/serialspan/serialspan/tests/internal/vm"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	goleak.VerifyTestMain(m)
}

func TestGuest(t *testing.T) {
	disk := vm.NewDisk(t)
	config := vm.Config{
		Time: time.Date(2016, 1, 1, 0, 0, 0, 0, time.UTC), Disk: disk, NICs: []vm.NIC{vm.UserNet()},
		Programs: []string{"date", "sh", "sleep", "cat", "sync"},
	}
	v := vm.Start(t, config)

	began, idleBefore := time.Now(), v.Idle()
	v.MustRun("sleep", "2")
	if idle, most := v.Idle()-idleBefore, time.Since(began); idle < time.Second/2 || idle > most+10*time.Millisecond {
		t.Errorf("idle time during a 2 s sleep = %v, want between 500ms and %v", idle, most)
	}

	if out := v.MustRun("date", "-u", "+%Y"); out != "2016\n" {
		t.Errorf("the guest is in %q, want 2016", out)
	}

	if _, err := v.Run("sh", "-c", "echo wrong >&2; exit 3"); err == nil || !strings.Contains(err.Error(), "wrong") {
		t.Errorf("failing program: Run returned %v, want an error that includes its stderr", err)
	}
	if _, err := v.Run("nonsense"); err == nil {
		t.Error("Run succeeded for a program that does not exist")
	}

	sleep := v.Spawn("sleep", "1000")
	if err := sleep.Signal(unix.SIGTERM); err != nil {
		t.Errorf("signal: %v", err)
	}
	if _, err := sleep.Wait(); err == nil || sleep.Running() {
		t.Errorf("after SIGTERM: Wait returned %v, want an error and the process no longer running", err)
	}

	big := bytes.Repeat([]byte("0123456789abcdef"), 10_000)
	if err := v.WriteFile(vm.DiskDir+"/deep/file", big, 0o600); err != nil {
		t.Error(err)
	}
	if got, err := v.ReadFile(vm.DiskDir + "/deep/file"); err != nil || !bytes.Equal(got, big) {
		t.Errorf("read %d bytes, %v; want the %d that were written", len(got), err, len(big))
	}
	v.MustRun("sync")

	carrier := func() string { return v.MustRun("cat", "/sys/class/net/eth0/carrier") }
	if got := carrier(); got != "1\n" {
		t.Errorf("carrier is %q, want 1", got)
	}
	v.SetLink("eth0", false)
	wait.For(t, "the loss of the carrier", func() error {
		if carrier() != "0\n" {
			return errors.New("it is there")
		}
		return nil
	})

	before := v.MustRun("cat", "/proc/uptime")
	v.Pause()
	v.Resume()
	if after := v.MustRun("cat", "/proc/uptime"); after == before {
		t.Error("the uptime did not advance after Pause and Resume")
	}

	running := v.Spawn("sleep", "1000")
	v.Kill()
	if _, err := running.Wait(); !errors.Is(err, vm.ErrOff) {
		t.Errorf("Wait after Kill returned %v, want ErrOff", err)
	}

	again := vm.Start(t, config)
	if got, err := again.ReadFile(vm.DiskDir + "/deep/file"); err != nil || !bytes.Equal(got, big) {
		t.Errorf("after a power failure: %d bytes, %v; want the %d that were synced", len(got), err, len(big))
	}
	again.Shutdown()
}

// The guest kernel must support what KubeSpan needs: WireGuard, policy routing and nftables.
func TestKernelSupportsKubeSpan(t *testing.T) {
	v := vm.Start(t, vm.Config{
		Modules:  []string{"wireguard", "crc32c_generic", "nf_tables", "nft_chain_nat", "nft_masq", "nft_ct", "nft_fib_inet", "dummy numdummies=2"},
		Programs: []string{"ip", "nft"},
	})
	v.MustRun("ip", "link", "add", "kubespan", "type", "wireguard")
	v.MustRun("ip", "rule", "add", "priority", "32500", "fwmark", "0x20/0x60", "table", "180")
	v.MustRun("nft", "add table inet talos; add chain inet talos c { type filter hook prerouting priority -300; }; add rule inet talos c meta mark set 0x40")
	if out := v.MustRun("ip", "-brief", "link"); !strings.Contains(out, "kubespan") || !strings.Contains(out, "dummy1") {
		t.Errorf("want the links kubespan and dummy1, got\n%s", out)
	}
}

// Each kind of USB device must work with the guest's cat and stty, and its tty must follow plugging and
// unplugging.
func TestUSB(t *testing.T) {
	v := vm.Start(t, vm.Config{
		Sticks:   []vm.Stick{{ID: "a", Serial: "A1", Port: "2"}, {ID: "b", Unplugged: true}},
		USBIP:    true,
		Programs: []string{"cat", "stty", "sh", "ls"},
	})

	acm := usbip.New(usbip.Config{VID: 0x0658, PID: 0x0200})
	unplug := v.PlugUSB(acm)
	waitFile(t, v, "/dev/ttyUSB0", true)
	waitFile(t, v, "/dev/ttyACM0", true)
	if out := v.MustRun("sh", "-c", "cat /sys/bus/usb/devices/1-2/serial"); out != "A1\n" {
		t.Errorf("serial number is %q, want A1", out)
	}

	cp := usbip.New(usbip.Config{Kind: usbip.CP2102, Serial: "0001"})
	v.PlugUSB(cp)
	waitFile(t, v, "/dev/ttyUSB1", true)

	a := v.Stick("a")
	for _, d := range []struct {
		name, tty string
		end       lab.End
		state     func() (chip.State, error)
	}{
		{"FTDI", "/dev/ttyUSB0", a, a.State},
		{"CDC-ACM", "/dev/ttyACM0", acm, func() (chip.State, error) { return acm.State(), nil }},
		{"CP2102", "/dev/ttyUSB1", cp, func() (chip.State, error) { return cp.State(), nil }},
	} {
		t.Run(d.name, func(t *testing.T) { useDevice(t, v, d.tty, d.end, d.state) })
	}

	unplug()
	waitFile(t, v, "/dev/ttyACM0", false)
	if _, err := acm.Write([]byte("x")); !errors.Is(err, usbip.ErrUnplugged) {
		t.Errorf("Write while unplugged returned %v, want ErrUnplugged", err)
	}
	v.PlugUSB(acm)
	waitFile(t, v, "/dev/ttyACM0", true)

	v.Unplug("a")
	waitFile(t, v, "/dev/ttyUSB0", false)
	v.Plug("b", "5")
	waitFile(t, v, "/sys/bus/usb/devices/1-5", true)
	v.Plug("a", "6")
	waitFile(t, v, "/sys/bus/usb/devices/1-6", true)
}

// useDevice runs an echo loop at 9600e72 in the guest, and checks the line settings and data at the device's end.
func useDevice(t *testing.T, v *vm.VM, tty string, end lab.End, state func() (chip.State, error)) {
	cat := v.Spawn("sh", "-c", "exec 3<>"+tty+"; stty -F "+tty+" raw -echo -hupcl 9600 cs7 parenb -parodd cstopb; exec cat <&3 >&3")
	_ = end.SetDeadline(time.Now().Add(wait.Limit))
	want, err := line.Parse("9600e72")
	if err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the line settings at the device", func() error {
		s, err := state()
		if err == nil && (s.Line != want || s.Modem != line.DTR|line.RTS) {
			out, stderr := cat.Output()
			err = errors.New(s.Line.String() + " " + s.Modem.String() + out + stderr)
		}
		return err
	})

	if _, err := end.Write([]byte("hello\r\n")); err != nil {
		t.Fatal(err)
	}
	got := make([]byte, 7)
	if _, err := io.ReadFull(end, got); err != nil || string(got) != "hello\r\n" {
		t.Errorf("echo = %q, error %v; want %q", got, err, "hello\r\n")
	}

	if err := cat.Signal(unix.SIGKILL); err != nil {
		t.Error(err)
	}
	_, _ = cat.Wait()
	if s, err := state(); err != nil || s.Modem != line.DTR|line.RTS {
		t.Errorf("after the close DTR and RTS are %v, %v; want both on, without HUPCL", s.Modem, err)
	}
	_ = end.SetDeadline(time.Time{})
}

func waitFile(t *testing.T, v *vm.VM, path string, there bool) {
	t.Helper()
	wait.For(t, path, func() error {
		_, err := v.Run("ls", path)
		if (err == nil) != there {
			return errors.Join(err, errors.New("want it there: "+map[bool]string{true: "yes", false: "no"}[there]))
		}
		return nil
	})
}
