//go:build !portable

package port_test

import (
	"bytes"
	"encoding/hex"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestRS485(t *testing.T) {
	for _, tt := range []struct {
		name string
		mode line.RS485
		want string // hex of the flags and the delays before and after sending
	}{
		{"plain", line.RS485{On: true}, "030000000000000000000000"},
		{"inverted, delays", line.RS485{
			On: true, RTSOnSend: line.DriveOff, RTSAfterSend: line.DriveOn, BeforeSend: 2 * time.Millisecond, AfterSend: 258 * time.Millisecond,
		}, "050000000200000002010000"},
		{"echo, terminated", line.RS485{On: true, ReceiveDuringSend: true, Terminate: true}, "330000000000000000000000"},
	} {
		want, err := hex.DecodeString(tt.want)
		if err != nil {
			t.Fatal(err)
		}
		have := port.Kernel(tt.mode)
		if len(have) != 32 || !bytes.Equal(have[:12], want) || !bytes.Equal(have[12:], make([]byte, 20)) {
			t.Errorf("%s: %x, want %x and zeroes", tt.name, have, want)
		}
	}

	_, path := stick(t)
	if _, err := port.Open(port.Config{Path: path, RS485: line.RS485{On: true}}); !errors.Is(err, port.ErrNoRS485) {
		t.Errorf("Open with RS-485 on a PTY = %v, want ErrNoRS485", err)
	}
	open(t, port.Config{Path: path})
}

// TestLatencyTimer checks the fallback to latency_timer in sysfs when the driver rejects the low-latency flag.
func TestLatencyTimer(t *testing.T) {
	_, path := stick(t)
	link := filepath.Join(t.TempDir(), "ttyUSB7")
	if err := os.Symlink(path, link); err != nil {
		t.Fatal(err)
	}
	p := open(t, port.Config{Path: link, SysfsRoot: t.TempDir()})

	root := t.TempDir()
	if err := port.LowLatency(p, root); err == nil {
		t.Error("LowLatency succeeded without a flag or a timer, want an error")
	}

	dir := filepath.Join(root, "bus", "usb-serial", "devices", filepath.Base(path))
	timer := filepath.Join(dir, "latency_timer")
	if err := errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(timer, []byte("16\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	if err := port.LowLatency(p, root); err != nil {
		t.Error(err)
	}
	if text, err := os.ReadFile(timer); err != nil || string(text) != "1" {
		t.Errorf("latency_timer = %q, %v, want 1", text, err)
	}
}

// TestInterrupt checks that a thread blocked in a system call can be interrupted, even though Go installs its
// signal handlers with SA_RESTART.
func TestInterrupt(t *testing.T) {
	for range 20 {
		var pipe [2]int
		if err := unix.Pipe2(pipe[:], unix.O_CLOEXEC); err != nil {
			t.Fatal(err)
		}

		read := make(chan byte, 1)
		stop, err := port.Interruptible(func() error {
			var b [1]byte
			n, err := unix.Read(pipe[0], b[:])
			if n == 1 {
				read <- b[0]
			}
			return err
		})
		if err != nil {
			t.Fatal(err)
		}

		if _, err := unix.Write(pipe[1], []byte{7}); err != nil {
			t.Fatal(err)
		}
		if b := wait.Receive(t, "the read", read); b != 7 {
			t.Errorf("read %d, want 7", b)
		}

		if err := stop(); err != nil {
			t.Error(err)
		}
		_ = unix.Close(pipe[0])
		_ = unix.Close(pipe[1])
	}

	called := make(chan struct{})
	stop, err := port.Interruptible(func() error {
		close(called)
		return unix.ENOTTY
	})
	if err != nil {
		t.Fatal(err)
	}
	wait.Receive(t, "the call", called)
	if err := stop(); !errors.Is(err, unix.ENOTTY) {
		t.Errorf("stop after a failed call = %v, want ENOTTY", err)
	}
}

func TestLogger(t *testing.T) {
	var text bytes.Buffer
	_, path := stick(t)
	open(t, port.Config{Path: path, Logger: slog.New(slog.NewTextHandler(&text, &slog.HandlerOptions{Level: slog.LevelDebug}))})
	if !strings.Contains(text.String(), "low latency not set") {
		t.Errorf("log = %q, want a note that low latency was not set", text.String())
	}
}
