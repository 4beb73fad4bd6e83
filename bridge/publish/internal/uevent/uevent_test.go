package uevent_test

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/publish/internal/uevent"
	"github.com/serialspan/serialspan/tests/wait"
)

func golden(t testing.TB, name string) []byte {
	t.Helper()
	b, err := os.ReadFile(filepath.Join("testdata", name))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestParseGolden(t *testing.T) {
	const usb = "/devices/pci0000:00/0000:00:03.0/usb1/1-1"
	const tty = usb + "/1-1:1.0/ttyUSB0/tty/ttyUSB0"
	for _, test := range []struct {
		file  string
		want  uevent.Event
		isTTY bool
	}{
		{"tty_add.bin", uevent.Event{Action: "add", Path: tty, Subsystem: "tty", Name: "ttyUSB0", Sequence: 1042}, true},
		{"tty_remove.bin", uevent.Event{Action: "remove", Path: tty, Subsystem: "tty", Name: "ttyUSB0", Sequence: 1050}, true},
		{"usb_bind.bin", uevent.Event{Action: "bind", Path: usb, Subsystem: "usb", Name: "bus/usb/001/002", Sequence: 1044}, false},
	} {
		t.Run(test.file, func(t *testing.T) {
			have, err := uevent.Parse(golden(t, test.file))
			if err != nil || have != test.want || have.IsTTY() != test.isTTY {
				t.Errorf("Parse = %+v, %v with IsTTY %v, want %+v with IsTTY %v", have, err, have.IsTTY(), test.want, test.isTTY)
			}
		})
	}
}

func TestParseRefuses(t *testing.T) {
	for _, test := range []struct{ name, message string }{
		{"nothing", ""},
		{"no end of the header", "add@/devices/x"},
		{"of udevd", "libudev\x00\xfe\xed\xca\xfe"},
		{"no action", "@/devices/x\x00"},
		{"no path", "add@\x00"},
		{"a path of its own", "add@devices/x\x00"},
		{"two actions", "add@/devices/x\x00ACTION=remove\x00"},
		{"no number", "add@/devices/x\x00SEQNUM=-1\x00"},
	} {
		t.Run(test.name, func(t *testing.T) {
			if e, err := uevent.Parse([]byte(test.message)); !errors.Is(err, uevent.ErrMessage) || e != (uevent.Event{}) {
				t.Errorf("Parse = %+v, %v, want a zero Event and ErrMessage", e, err)
			}
		})
	}
}

func FuzzParse(f *testing.F) {
	for _, name := range []string{"tty_add.bin", "tty_remove.bin", "usb_bind.bin"} {
		f.Add(golden(f, name))
	}
	f.Fuzz(func(t *testing.T, message []byte) {
		e, err := uevent.Parse(message)
		switch {
		case err == nil && (e.Action == "" || e.Path == ""):
			t.Errorf("Parse = %+v, want an action and a path", e)
		case err != nil && !errors.Is(err, uevent.ErrMessage):
			t.Errorf("Parse = %v, want nil or ErrMessage", err)
		case len(e.Action)+len(e.Path)+len(e.Subsystem)+len(e.Name) > len(message):
			t.Errorf("Parse = %+v, which is larger than the input of %d bytes", e, len(message))
		}
	})
}

// listen watches on one end of a socket pair and returns the other.
func listen(t *testing.T) (chan struct{}, int, chan error, context.CancelFunc) {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	if err := unix.SetNonblock(pair[0], true); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Close(pair[1]) })
	ctx, cancel := context.WithCancel(context.Background())
	t.Cleanup(cancel)
	changes := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() {
		ended <- uevent.Listen(ctx, os.NewFile(uintptr(pair[0]), "uevent"), slog.New(slog.DiscardHandler), func() { chans.Signal(changes) })
	}()
	return changes, pair[1], ended, cancel
}

func TestWatcher(t *testing.T) {
	changes, kernel, ended, cancel := listen(t)
	wait.Receive(t, "the start", changes)
	send := func(b []byte) {
		t.Helper()
		if _, err := unix.Write(kernel, b); err != nil {
			t.Fatal(err)
		}
	}

	send(golden(t, "tty_add.bin"))
	wait.Receive(t, "a new tty", changes)

	// Events for other devices and udev's own messages are ignored, so only the tty event causes a notification.
	send(golden(t, "usb_bind.bin"))
	send([]byte("libudev\x00"))
	send(golden(t, "tty_remove.bin"))
	wait.Receive(t, "a removed tty", changes)
	select {
	case <-changes:
		t.Error("got a notification for an event that is not about a tty")
	default:
	}

	cancel()
	if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
		t.Error(err)
	}
}

// Watch opens the kernel's uevent socket without privileges, and returns when its context is cancelled.
func TestKernelSocket(t *testing.T) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	changes := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() { ended <- uevent.Watch(ctx, slog.New(slog.DiscardHandler), func() { chans.Signal(changes) }) }()
	wait.Receive(t, "the start", changes)
	cancel()
	if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
		t.Error(err)
	}
}

// Watch reports a real kernel uevent, triggered through sysfs. The test needs root and a writable sysfs.
func TestKernelEvent(t *testing.T) {
	const file = "/sys/class/tty/tty/uevent" // /dev/tty is on every host, and is not a serial port
	if f, err := os.OpenFile(file, os.O_WRONLY, 0); err != nil {
		t.Skip(err)
	} else {
		_ = f.Close()
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	changes := make(chan struct{}, 1)
	ended := make(chan error, 1)
	go func() { ended <- uevent.Watch(ctx, slog.New(slog.DiscardHandler), func() { chans.Signal(changes) }) }()
	wait.Receive(t, "the start", changes)

	if err := os.WriteFile(file, []byte("change"), 0); err != nil {
		t.Skip(err)
	}
	wait.Receive(t, "the kernel's event", changes)

	cancel()
	if err := wait.Receive(t, "the goroutine to end", ended); err != nil {
		t.Error(err)
	}
}
