package attach_test

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestStoppedPort: an XOFF that the device sent to one program does not stop the next program,
// which uses the same flow control.
func TestStoppedPort(t *testing.T) {
	b := newFixture(t, 0)
	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}

	app := openTTY(t, link)
	editTTY(t, app, func(s *unix.Termios) { s.Iflag |= unix.IXON | unix.IXOFF })
	wait.Until(b.t, "flow control is on", func() bool {
		s := b.publisher.Sessions()
		return len(s) == 1 && s[0].Line.Flow == line.FlowXONXOFF
	})

	if _, err := b.stick.Write([]byte{0x13}); err != nil {
		t.Fatal(err)
	}
	port, err := os.OpenFile(b.path, os.O_RDWR|unix.O_NOCTTY|unix.O_NONBLOCK, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = port.Close() }()
	wait.Until(b.t, "the port is stopped", func() bool {
		room := []unix.PollFd{{Fd: int32(port.Fd()), Events: unix.POLLOUT}}
		n, err := unix.Poll(room, 0)
		return n == 0 && err == nil
	})

	_ = app.Close()
	b.released()
	app = openTTY(t, link)
	defer func() { _ = app.Close() }()
	if _, err := app.Write([]byte("hello")); err != nil {
		t.Fatal(err)
	}

	got := make(chan string, 1)
	go func() {
		have, _ := bridgetest.ReadExactly(b.stick, 5)
		got <- string(have)
	}()
	if have := wait.Receive(t, "the next program's bytes", got); have != "hello" {
		t.Errorf("the device got %q, want hello", have)
	}
}
