package attach_test

import (
	"context"
	"errors"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/tests/wait"
)

// While the owner is unreachable, the program's data fills the session, the agent's read buffer and the kernel.
// After several restarts, every byte must arrive exactly once, and the baud rate change must be applied.
func TestRestartWithFullSession(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	r.reach(false)

	first, second := everyByte(1, 300_000), everyByte(2, 5000)
	written := make(chan error)
	go func() {
		_, err := app.Write(first)
		if err == nil {
			setBaud(t, app, 9600)
			_, err = app.Write(second)
		}
		written <- err
	}()
	// The session is full when its window has no room for another read, apart from the reserve for control frames.
	wait.Until(r.t, "the session is full", func() bool { return r.status().Sent > 262144-4096-128 })

	for range 3 {
		r.restart()
		r.becomes(use.Holding)
	}

	r.reach(true)
	wantRead(t, r.stick, append(first, second...))
	if err := wait.Receive(t, "the write", written); err != nil {
		t.Fatal(err)
	}
	r.becomes(use.Connected)
	wait.Until(r.t, "the line is as the application has set it", func() bool {
		s := r.publisher.Sessions()
		return len(s) == 1 && s[0].Line.Baud == 9600
	})
	if s := r.status(); s.Gaps != 0 || s.Lost != 0 || s.Sent != 305_000 {
		t.Errorf("status = %+v, want 305000 bytes sent without loss", s)
	}
}

// Data that the program has not read yet survives restarts, either at the owner or in the PTY.
func TestRestartWithSlowApplication(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)

	data := everyByte(3, 200_000)
	var all sync.WaitGroup
	all.Go(func() { mustWrite(t, r.stick, data) })
	wait.Until(r.t, "the queue is full", func() bool { return r.status().Received >= 100_000 })

	for at := 0; at < 30_000; at += 10_000 {
		r.restart()
		r.becomes(use.Connected)
		wantRead(t, app, data[at:at+10_000])
	}
	wantRead(t, app, data[30_000:])
	all.Wait()

	s := r.status()
	if s.Gaps != 0 || s.Lost != 0 {
		t.Errorf("got %d gaps and %d lost bytes, want none", s.Gaps, s.Lost)
	}
	if s.Resumed != 3 {
		t.Errorf("resumed %d times, want 3", s.Resumed)
	}
	if s.Received != 200_000 {
		t.Errorf("received %d bytes, want 200000", s.Received)
	}
}

// A restarted agent delivers the data that a program wrote before it closed the PTY.
func TestRestartAfterClose(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	r.reach(false)
	mustWrite(t, app, []byte("last words"))
	wait.Until(r.t, "the session has the data", func() bool { return r.status().Sent == 10 })
	_ = app.Close()

	r.restart()
	r.restart()
	r.reach(true)
	wantRead(t, r.stick, []byte("last words"))
	r.released()
	r.await(registry.StateAvailable)

	// The next program gets a new session.
	app = r.open()
	r.becomes(use.Connected)
	mustWrite(t, r.stick, []byte("fresh"))
	wantRead(t, app, []byte("fresh"))
}

// A program opens the PTY while the previous program's data is still queued. The restarted agent delivers that
// data first, and then serves the new program.
func TestRestartWithNextApplication(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)

	r.reach(false)
	mustWrite(t, app, []byte("last words,"))
	wait.Until(r.t, "the session has the data", func() bool { return r.status().Sent == 11 })
	_ = app.Close()
	<-time.After(20 * time.Millisecond) // otherwise the open would continue the old session

	next := r.open()
	mustWrite(t, next, []byte("first words"))

	r.restart()
	r.reach(true)
	wantRead(t, r.stick, []byte("last words,first words"))
	mustWrite(t, r.stick, []byte("answer"))
	wantRead(t, next, []byte("answer"))
	if s := r.status(); s.Gaps != 0 {
		t.Errorf("status = %+v, want no gaps", s)
	}
}

// Programs open the PTY, write and change the baud rate while the agent is stopped. The agent must pick all of
// that up when it starts.
func TestRestartSeesWhatHappenedMeanwhile(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)

	r.end()
	mustWrite(t, app, []byte("before"))
	setBaud(t, app, 19200)
	mustWrite(t, app, []byte("after"))
	r.start()
	wantRead(t, r.stick, []byte("beforeafter"))
	r.wantBaud(19200)

	_ = app.Close()
	r.released()
	r.await(registry.StateAvailable)
	r.end()
	app = r.open()
	setBaud(t, app, 38400)
	mustWrite(t, app, []byte("another"))
	r.start()
	wantRead(t, r.stick, []byte("another"))
	r.wantBaud(38400)
	if s := r.status(); s.Gaps != 0 {
		t.Errorf("status = %+v, want no gaps", s)
	}
}

func (r *restartFixture) wantBaud(want uint32) {
	r.t.Helper()
	wait.Until(r.t, "the device has the rate", func() bool {
		s := r.publisher.Sessions()
		return len(s) == 1 && s[0].Line.Baud == want
	})
}

// After a crash, the agent cannot know which bytes were delivered. It resends nothing, both ends count a gap, and
// the program keeps its PTY.
func TestCrash(t *testing.T) {
	for _, tt := range []struct {
		name   string
		change func([]byte) []byte
	}{
		{"killed", same},
		{"record of another version", func(b []byte) []byte { b[4]++; return b }},
		{"torn record", func(b []byte) []byte { return b[:len(b)-3] }},
		{"empty record", func([]byte) []byte { return nil }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			r := newRestartFixture(t)
			app := r.open()
			r.becomes(use.Connected)
			setBaud(t, app, 19200)
			r.wantBaud(19200)
			mustWrite(t, app, []byte("hello"))
			wantRead(t, r.stick, []byte("hello"))

			r.reach(false)
			mustWrite(t, app, []byte("lost"))
			wait.Until(r.t, "the session has the data", func() bool { return r.status().Sent == 9 })
			node, err := os.Readlink(r.spec.PTY.Link)
			if err != nil {
				t.Fatal(err)
			}

			r.crash(tt.change)
			r.reach(true)
			r.becomes(use.Connected)
			mustWrite(t, app, []byte("again"))
			wantRead(t, r.stick, []byte("again"))
			mustWrite(t, r.stick, []byte("answer"))
			wantRead(t, app, []byte("answer"))

			if now, err := os.Readlink(r.spec.PTY.Link); err != nil || now != node {
				t.Errorf("the link points to %q, %v, want %q", now, err, node)
			}
			if s := r.status(); s.Gaps != 1 {
				t.Errorf("status = %+v, want one gap", s)
			}
			wait.Until(r.t, "the owner counts a gap", func() bool {
				s := r.publisher.Sessions()
				return len(s) == 1 && s[0].Gaps == 1
			})
			if tt.name == "killed" {
				r.wantBaud(19200)
			}
			if !strings.Contains(r.log.String(), "terminal taken over from a process that was killed") {
				t.Error("the log does not mention the takeover from a killed process")
			}

			// A subsequent clean restart loses nothing.
			r.restart()
			mustWrite(t, app, []byte("whole"))
			wantRead(t, r.stick, []byte("whole"))
			if s := r.status(); s.Gaps != 1 || s.Resumed != 1 {
				t.Errorf("status = %+v, want one gap and one resume", s)
			}
		})
	}
}

// A saved session is resumed only once, even if the process that resumed it is killed at once.
func TestRestartThenCrash(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	r.reach(false)
	mustWrite(t, app, []byte("once"))
	wait.Until(r.t, "the session has the data", func() bool { return r.status().Sent == 4 })
	r.restart()
	r.reach(true)
	wantRead(t, r.stick, []byte("once"))
	r.crash(same)
	r.becomes(use.Connected)
	mustWrite(t, app, []byte("more"))
	wantRead(t, r.stick, []byte("more"))
	if s := r.status(); s.Gaps != 1 || s.Resumed != 0 {
		t.Errorf("status = %+v, want one gap and no resume, since the record was already used", s)
	}
}

// If the agent restarts with a different device at the same path, it hangs up the program instead of silently
// connecting it to the new device.
func TestRestartWithAnotherDevice(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	r.end()
	r.spec.Device = "lab@elsewhere"
	r.start()
	if n, err := app.Read(make([]byte, 1)); err == nil {
		t.Errorf("the application reads %d bytes, %v, want to be hung up", n, err)
	}
	again := r.open()
	r.becomes(use.Connected)
	mustWrite(t, again, []byte("new"))
	wantRead(t, r.stick, []byte("new"))
}

// Detach hangs up a PTY even though the file store holds a copy of it. It also removes the copy and the link.
func TestHangUpOfKeptTerminal(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	if err := r.attacher.Detach(r.spec.PTY.Link); err != nil {
		t.Fatal(err)
	}
	if n, err := app.Read(make([]byte, 1)); err == nil {
		t.Errorf("the application reads %d bytes, %v, want to be hung up", n, err)
	}
	if len(r.files.kept) != 0 {
		t.Errorf("stored files = %v, want none", r.files.kept)
	}
	if _, err := os.Lstat(r.spec.PTY.Link); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the link is still there: %v", err)
	}
}

// An attachment that lost its device to another client does not take it back after a restart.
func TestRestartWhileKicked(t *testing.T) {
	r := newRestartFixture(t)
	app := r.open()
	r.becomes(use.Connected)
	other, err := r.fixture.client.OpenPort(context.Background(), "lab", client.PortOptions{Take: client.TakeForce})
	if err != nil {
		t.Fatal(err)
	}
	r.becomes(use.Kicked)
	r.restart()
	r.becomes(use.Kicked)
	mustWrite(t, other, []byte("mine"))
	wantRead(t, r.stick, []byte("mine"))
	_ = other.Close()
	r.becomes(use.Connected)
	mustWrite(t, app, []byte("ours"))
	wantRead(t, r.stick, []byte("ours"))
}

// If the terminal cannot be taken over, it is hung up, and the attachment gets a new one.
func TestRestartWithSpoiledFiles(t *testing.T) {
	for name, spoil := range map[string]func(master, memory *os.File) []*os.File{
		"no master":   func(master, memory *os.File) []*os.File { _ = master.Close(); return []*os.File{memory} },
		"no record":   func(master, memory *os.File) []*os.File { _ = memory.Close(); return []*os.File{master} },
		"locked node": func(master, memory *os.File) []*os.File { lockNode(master); return []*os.File{master, memory} },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixture(t)
			app := r.open()
			r.becomes(use.Connected)

			r.files.spoil = spoil
			r.restart()
			r.files.spoil = nil

			if n, err := app.Read(make([]byte, 1)); err == nil {
				t.Errorf("the application reads %d bytes, %v, want to be hung up", n, err)
			}

			again := r.open()
			r.becomes(use.Connected)
			mustWrite(t, again, []byte("new"))
			wantRead(t, r.stick, []byte("new"))

			r.restart() // the replacement PTY must survive a restart too
			mustWrite(t, r.stick, []byte("kept"))
			wantRead(t, again, []byte("kept"))
			if s := r.status(); s.Resumed != 1 || s.Gaps != 0 {
				t.Errorf("status = %+v, want one resume and no gaps", s)
			}
		})
	}
}

// lockNode locks a PTY so that further opens fail.
func lockNode(master *os.File) {
	raw, err := master.SyscallConn()
	if err == nil {
		_ = raw.Control(func(fd uintptr) { _ = unix.IoctlSetPointerInt(int(fd), unix.TIOCSPTLCK, 1) })
	}
}

// If the keeper process is gone, stopping the agent closes the PTY. The agent must then end the session to free
// the device.
func TestStopWithoutKeeperEndsSession(t *testing.T) {
	r := newRestartFixture(t)
	r.open()
	r.becomes(use.Connected)

	r.files.isAbsent.Store(true)
	r.end()
	wait.Until(t, "the owner has no session", func() bool { return len(r.publisher.Sessions()) == 0 })
}
