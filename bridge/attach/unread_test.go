package attach_test

import (
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/tests/wait"
)

// attachPTY attaches the device as a PTY and returns its link.
func attachPTY(b *fixture) string {
	b.t.Helper()
	link := filepath.Join(b.t.TempDir(), "tty")
	if _, err := b.attacher.Attach(client.AttachmentSpec{Device: "lab", PTY: client.File{Link: link}}, attach.Requester{}); err != nil {
		b.t.Fatal(err)
	}
	return link
}

// sent reports whether the session has accepted that many bytes for the device.
func (b *fixture) sent(bytes uint64) bool {
	s := b.attacher.Statuses()[0]
	return s.State == use.Connected && s.Sent == bytes
}

// A program closes while the device is not reading its data. The next program is delayed only briefly: the old
// data is dropped and counted as lost.
func TestUnreadPTY(t *testing.T) {
	b := newFixture(t, 0)
	link := attachPTY(b)
	app := openTTY(t, link)
	const wrote = 100 << 10
	if n, err := app.Write(make([]byte, wrote)); err != nil {
		t.Fatalf("%d bytes written: %v", n, err)
	}
	wait.Until(b.t, "all data is sent", func() bool { return b.sent(wrote) })

	before := b.attacher.Statuses()[0].Session
	isServed := func() bool {
		s := b.attacher.Statuses()[0].Session
		return s != before && s != (session.ID{})
	}
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for range 3 {
		_ = app.Close()
		<-tick.C // otherwise the open would continue the old session
		<-tick.C
		app = openTTY(t, link)
		for late := time.After(time.Second); !isServed() && late != nil; {
			select {
			case <-tick.C:
			case <-late:
				late = nil
			}
		}
		if isServed() {
			break
		}
	}
	defer func() { _ = app.Close() }()
	if !isServed() {
		t.Error("the next application is not served within a second")
	}

	lost := int(b.attacher.Statuses()[0].Lost)
	taken := 0
	for buf := make([]byte, 4096); taken+lost < wrote; {
		n, err := b.stick.Read(buf)
		if err != nil {
			t.Fatal(err)
		}
		taken += n
	}
	if lost == 0 || taken+lost != wrote {
		t.Errorf("the device got %d of %d bytes and %d count as lost, want some loss and a matching sum", taken, wrote, lost)
	}
}

// `echo AT >tty; cat tty` must deliver the AT, even during an outage.
func TestLastBytesPTY(t *testing.T) {
	b := newFixture(t, 0)
	link := attachPTY(b)
	for i, cut := range []bool{false, true, false, true} {
		b.mu.Lock()
		if b.down = cut; cut {
			for _, s := range b.streams {
				s.Cut()
			}
		}
		b.mu.Unlock()

		want := fmt.Sprintf("AT%d\r", i)
		app := openTTY(t, link)
		if _, err := app.WriteString(want); err != nil {
			t.Fatal(err)
		}
		_ = app.Close()
		next := openTTY(t, link)

		b.mu.Lock()
		b.down = false
		b.mu.Unlock()
		if have, err := bridgetest.ReadExactly(b.stick, len(want)); err != nil || string(have) != want {
			t.Errorf("the device got %q, %v; want %q", have, err, want)
		}
		_ = next.Close()
	}

	if s := b.attacher.Statuses()[0]; s.Lost > 0 {
		t.Errorf("lost %d bytes, want 0", s.Lost)
	}
}

// TestUnreadTCP is TestUnreadPTY for two clients of a listener.
func TestUnreadTCP(t *testing.T) {
	onVirtualFixture(t, anyTCPPort, func(t *testing.T, b *virtualFixture) {
		first := b.connect()
		if _, err := first.Write(make([]byte, 100<<10)); err != nil {
			t.Fatal(err)
		}
		if synctest.Wait(); !b.sent(100 << 10) {
			t.Fatalf("not all was sent: %+v", b.status())
		}
		before := b.status().Session
		_ = first.Close()
		if _, err := b.connect().Write([]byte("next")); err != nil {
			t.Fatal(err)
		}
		time.Sleep(2 * time.Second)
		if s := b.status().Session; s == before || s == (session.ID{}) {
			t.Error("the next client is not served after 2 s")
		}
	})
}
