package agent_test

import (
	"errors"
	"log/slog"
	"net"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/wait"
)

// neverHangUp starts a program with "hangup: never".
func (n *node) neverHangUp(t *testing.T, device string) *use.Use {
	config := n.ProgramUses(0, device)
	config.Hold, config.Window = session.DefaultHold, session.DefaultWindow
	u := use.New(&config, slog.New(slog.DiscardHandler), new(testProgram), use.NewMemory(session.TakeNormal), use.Options{Device: device, Hangup: use.HangupNever})
	var workers sync.WaitGroup
	u.Start(t.Context(), &workers, func(error) {})
	t.Cleanup(workers.Wait)
	return u
}

// A program with "hangup: never" on a metered host waits while the owner is offline, and reconnects when the owner
// returns.
func TestLongWaitOnMeteredLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newMeteredFixture(t, nil)
		edge := f.start(&node{name: "edge", join: f.desk.join})
		f.net.WaitFor(time.Minute, "the stick", f.shed.resolves("edge-stick"))
		program := f.shed.neverHangUp(t, "edge-stick")
		f.net.WaitFor(20*time.Second, "a session", program.HasSession)
		edge.crash()
		time.Sleep(5 * time.Minute)
		onlyProblem(t, f.shed, problem.NodeOffline)
		f.start(edge)
		wait.InVirtualTime(t, 90*time.Second, "a session with the restarted owner", program.HasSession)
	})
}

// TestHangupAdvice follows the advice that status gives after a hang-up.
func TestHangupAdvice(t *testing.T) {
	f := newLoopbackFixture(t, base+"devices: {rules: [{match: {path: "+tty(t)+"}, name: gps, hold: 1s}]}\n")
	f.start()
	wait.Until(t, "the device", f.available("gps"))
	spec := client.AttachmentSpec{Device: "gps", Unix: client.File{Link: filepath.Join(f.dir, "gps")}, Hangup: client.HangupOutage}
	f.attach(spec)

	state := func(want client.AttachmentState) func() bool {
		return func() bool { return f.Attachments()[0].State == want }
	}
	takeFromProgram := func() (program net.Conn, taker *client.Port) {
		program, err := net.Dial("unix", spec.Unix.Link)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { program.Close() })
		wait.Until(t, "the program has the device", state(client.AttachmentConnected))
		taker, err = f.ctl.OpenPort(t.Context(), "gps", client.PortOptions{Take: client.TakeForce})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { taker.Close() })
		return program, taker
	}
	advice := func() string {
		for _, p := range f.Status().Notes {
			if p.Code == problem.NoteRecentEvents {
				return p.Next
			}
		}
		return ""
	}

	_, taker := takeFromProgram()
	command := "serialspan attach gps --unix " + spec.Unix.Link + " --hangup auto"
	wait.Until(t, "status advises "+command, func() bool { return strings.Contains(advice(), command) })
	taker.Close()

	spec.Hangup = client.HangupNever
	f.attach(spec)
	program, _ := takeFromProgram()
	wait.Until(t, "the hold time expires and writes are discarded", func() bool {
		_, err := program.Write([]byte("x"))
		return err == nil && f.Attachments()[0].Gaps >= 2
	})
	if got := advice(); strings.Contains(got, "hangup") {
		t.Errorf("status still advises %q", got)
	}

	if _, err := f.ctl.Attach(t.Context(), client.AttachmentSpec{Device: "gps", Unix: spec.Unix, ReadOnly: true}); !errors.Is(err, client.Busy) {
		t.Errorf("a change of options returned %v, want a refusal to hang up the waiting program", err)
	}
	f.attach(client.AttachmentSpec{Device: "gps", Unix: spec.Unix, Take: client.TakeForce})
	wait.Until(t, "the same program has the device again", state(client.AttachmentConnected))
}

func TestDefaultHangupIsNotStored(t *testing.T) {
	f := newLoopbackFixture(t, base)
	f.start()
	spec := client.AttachmentSpec{Device: "gps", Unix: client.File{Link: filepath.Join(f.dir, "gps")}}
	for _, step := range []struct{ said, want client.Hangup }{
		{"auto", ""}, {"never", "never"}, {"", "never"}, {"outage", "outage"}, {"", "outage"}, {"auto", ""},
	} {
		spec.Hangup = step.said
		got, stored := f.attach(spec).Hangup, f.storedAttachments()
		if got != step.want || strings.Contains(stored, "hangup") != (step.want != "") {
			t.Errorf("after %q the attachment has %q, want %q; stored: %s", step.said, got, step.want, stored)
		}
	}
}
