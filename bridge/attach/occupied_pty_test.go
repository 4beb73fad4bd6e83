package attach_test

import (
	"errors"
	"io"
	"net"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// Another program on the owner has locked the tty. TCP and RFC 2217 clients are refused immediately, while a
// program on a PTY waits and gets the device once it is free. The attachment's status gives the reason.
func TestPortInUse(t *testing.T) {
	b := newFixture(t, 0)
	first := openTTY(t, b.path)
	if err := unix.Flock(int(first.Fd()), unix.LOCK_EX|unix.LOCK_NB); err != nil {
		t.Fatalf("lock the port, which the agent should not have opened yet: %v", err)
	}
	saysWhy := func(s use.Status) bool {
		return errors.Is(s.Err, session.CodeOccupied) && strings.Contains(s.Err.Error(), "port "+b.path+" is in use by another program")
	}

	for _, spec := range []client.AttachmentSpec{{Device: "lab", TCP: "127.0.0.1:0"}, {Device: "lab", RFC2217: "127.0.0.1:0"}} {
		s, err := b.attacher.Attach(spec, attach.Requester{})
		if err != nil {
			t.Fatal(err)
		}

		began := time.Now()
		client, err := net.Dial("tcp", s.Where)
		if err != nil {
			t.Fatal(err)
		}
		wait.CloseIfHung(t, "the client", client)
		if n, err := client.Read(make([]byte, 1)); n != 0 || !errors.Is(err, io.EOF) && !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("Read = %d, %v, want a closed connection", n, err)
		}
		t.Logf("%s: turned away after %v", s.Kind, time.Since(began))
		_ = client.Close()

		wait.Until(b.t, "the reason is shown", func() bool { return saysWhy(b.attacher.Statuses()[0]) })
		if err := b.attacher.Detach(s.ID); err != nil {
			t.Error(err)
		}
	}

	link := filepath.Join(t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		t.Fatal(err)
	}
	app := openTTY(t, link)
	wait.Until(b.t, "the reason is shown", func() bool { return saysWhy(b.attacher.Statuses()[0]) })

	_ = first.Close()
	wait.Until(b.t, "the application has the device", func() bool { return b.attacher.Statuses()[0].State == use.Connected })
	exchange(t, app, b.stick, []byte("to"), []byte("fro"), func() {})
	_ = app.Close()
}
