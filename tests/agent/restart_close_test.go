package agent

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/internal/restart"
	"github.com/serialspan/serialspan/tests/wait"
)

// newConsumerBy is like restart.NewUnopened, but takes the consumer's options and publishes shared devices named stick0,
// stick1 and so on.
func newConsumerBy(t *testing.T, o lab.AgentOptions, devices ...*lab.TTY) *restart.Fixture {
	t.Helper()
	s := &restart.Fixture{T: t, Device: devices[0]}
	secret, first := lab.NewSecret(t), lab.FreeUDP(t)
	var rules []lab.Settings
	for i, d := range devices {
		rules = append(rules, lab.Settings{"name": fmt.Sprint("stick", i), "match": lab.Settings{"path": d.Path}, "busy": "share"})
	}
	s.Edge = lab.StartAgent(t, nil, "edge", secret, lab.Settings{"mesh": lab.Settings{"listen": first}, "devices": lab.Settings{"rules": rules}})
	s.Consumer = lab.StartAgentWith(t, o, "consumer", secret, lab.Settings{
		"mesh": lab.Settings{"listen": lab.FreeUDP(t)}, "cluster": lab.Settings{"join": []string{first}},
	})
	for i := range devices {
		s.Consumer.WaitDevice(fmt.Sprint("stick", i))
	}
	s.Link = filepath.Join(s.Consumer.Dir, "tty")
	return s
}

// wantDataPasses sends a byte from an application to the device.
func wantDataPasses(s *restart.Fixture, app *os.File) {
	s.T.Helper()
	have := make([]byte, 1)
	_ = s.Device.SetDeadline(time.Now().Add(wait.Limit))
	_, err := app.WriteString("x")
	if err == nil {
		_, err = io.ReadFull(s.Device, have)
	}
	if err != nil || have[0] != 'x' {
		s.T.Fatalf("the device got %q, %v; want x", have, err)
	}
}

// wantSessions waits until the owner has that many sessions, and returns them.
func wantSessions(s *restart.Fixture, n int) (all []client.Session) {
	s.T.Helper()
	wait.For(s.T, fmt.Sprint(n, " sessions"), func() (err error) {
		if all, err = s.Edge.Client().Sessions(s.T.Context()); err != nil || len(all) != n {
			return fmt.Errorf("there are %d, %v", len(all), err)
		}
		return nil
	})
	return all
}

// TestLastCloseOverRestarts checks that a PTY's session ends on the last close, and not before, across crashes,
// upgrades and downgrades. The agent keeps the PTY's slave open too, and must never pass that descriptor to the
// service manager.
func TestLastCloseOverRestarts(t *testing.T) {
	t.Parallel()
	releases.WithPrograms(t, func(t *testing.T, before, now string) {
		manager := lab.NewManager(t)
		s := newConsumerBy(t, lab.AgentOptions{Program: before, Manager: manager}, lab.NewTTY(t))
		s.Consumer.MustRun("attach", "stick0", "--pty", s.Link)
		for _, step := range []struct {
			name, program string
			end           func()
		}{
			{"update", now, s.Consumer.Stop},
			{"kill", now, s.Consumer.Kill},
			{"rollback", before, s.Consumer.Stop},
			{"update after a kill", now, s.Consumer.Kill},
			{"rollback after a kill", before, s.Consumer.Kill},
		} {
			t.Log(step.name)
			first, second := lab.OpenTTY(t, s.Link), lab.OpenTTY(t, s.Link)
			wantDataPasses(s, first)
			wantDataPasses(s, second)
			if kept := manager.Kept(); len(kept) != 2 {
				t.Fatalf("the service manager holds %v, want a PTY master and a record", kept)
			}

			step.end()
			s.Consumer.Program = step.program
			s.Consumer.Start()
			wantDataPasses(s, first)
			session := wantSessions(s, 1)[0].ID

			_ = first.Close()
			wantDataPasses(s, second)
			wantDataPasses(s, second)
			if wantSessions(s, 1)[0].ID != session {
				t.Error("the close of one of two applications has ended the session")
			}
			_ = second.Close()
			wantSessions(s, 0)
		}

		t.Log("the last close while no agent runs")
		for _, program := range []string{now, now, before} {
			app := lab.OpenTTY(t, s.Link)
			wantDataPasses(s, app)
			s.Consumer.Stop()
			_ = app.Close()
			s.Consumer.Program = program
			s.Consumer.Start()
			wantSessions(s, 0)
		}
	})
}

// TestManyPTYs opens 200 PTYs, more than the agent can track the order of writes and setting changes for. All must
// carry data and end their session on close. Status must report the PTY for which the agent had to guess the
// order.
func TestManyPTYs(t *testing.T) {
	t.Parallel()
	const many, perDevice = 200, 10
	devices, apps := make([]*lab.TTY, many/perDevice), make([]*os.File, many)
	for i := range devices {
		devices[i] = lab.NewTTY(t)
	}
	s := newConsumerBy(t, lab.AgentOptions{Manager: lab.NewManager(t)}, devices...)
	consumer := s.Consumer.Client()
	for i := range apps {
		spec := client.AttachmentSpec{Device: fmt.Sprint("stick", i/perDevice), PTY: client.File{Link: fmt.Sprint(s.Link, i)}}
		if _, err := consumer.Attach(t.Context(), spec); err != nil {
			t.Fatal(err)
		}
		apps[i], s.Device = lab.OpenTTY(t, spec.PTY.Link), devices[i/perDevice]
		wantDataPasses(s, apps[i])
	}

	last := apps[many-1]
	resume := s.Consumer.Stall()
	_, _ = last.WriteString("x")
	modes, err := unix.IoctlGetTermios(int(last.Fd()), unix.TCGETS2)
	if err == nil {
		modes.Cflag = modes.Cflag&^unix.CBAUD | unix.B1200
		err = unix.IoctlSetTermios(int(last.Fd()), unix.TCSETS2, modes)
	}
	resume()
	if err != nil {
		t.Fatal(err)
	}

	wantDataPasses(s, last)
	status, err := consumer.StatusAnswer(t.Context())
	if err != nil || len(status.Problems) != 1 || !strings.Contains(status.Problems[0], last.Name()+": bytes may have been sent at the wrong baud rate") {
		t.Errorf("the problems are %q, %v, want one about the speed of %s", status.Problems, err, last.Name())
	}

	for _, app := range apps {
		_ = app.Close()
	}
	wantSessions(s, 0)
}
