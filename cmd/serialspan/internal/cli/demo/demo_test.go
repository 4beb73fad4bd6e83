package demo

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/cli/output"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control/controltest"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

var silent = output.Streams{Out: io.Discard, Err: io.Discard}

// memoryStick replaces the demo's PTY with an in-memory pipe.
func memoryStick() (io.ReadWriteCloser, string, error) {
	here, _ := net.Pipe()
	return here, "/nonexistent/" + rand.Text(), nil
}

func TestDemoReportsFailure(t *testing.T) {
	broken := errors.New("broken")
	for _, test := range []struct {
		name  string
		stick func() (io.ReadWriteCloser, string, error)
		agent func(configs.Config, *slog.Logger, mesh.Socket) (Agent, error)
		want  string
	}{
		{"no PTY", func() (io.ReadWriteCloser, string, error) { return nil, "", broken }, nil, "create simulated stick: broken"},
		{"no agent", memoryStick, func(configs.Config, *slog.Logger, mesh.Socket) (Agent, error) { return nil, broken }, "broken"},
		{"agent ends", memoryStick, func(c configs.Config, _ *slog.Logger, _ mesh.Socket) (Agent, error) {
			if c.Node.Name == "edge" {
				return &fakeRunner{end: broken}, nil
			}
			return &fakeRunner{}, nil
		}, "run host edge: broken"},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Setenv("TMPDIR", t.TempDir())
			err := Run(t.Context(), Config{Streams: silent, Logger: slog.New(slog.DiscardHandler), Once: true, NewAgent: test.agent, OpenStick: test.stick})
			if err == nil || err.Error() != test.want {
				t.Errorf("Run returned %v, want %q", err, test.want)
			}

			if left, _ := os.ReadDir(os.TempDir()); len(left) != 0 {
				t.Errorf("left behind: %v", left)
			}
		})
	}
}

// The configurations that the demo generates are valid, use only loopback, and give each agent its own socket and
// state directory.
func TestDemoConfigurations(t *testing.T) {
	t.Setenv("TMPDIR", t.TempDir())
	ctx, cancel := context.WithCancel(t.Context())
	var all []configs.Config
	config := Config{Streams: silent, Logger: slog.New(slog.DiscardHandler), OpenStick: memoryStick, NewAgent: func(c configs.Config, _ *slog.Logger, socket mesh.Socket) (Agent, error) {
		if socket != nil {
			t.Errorf("%s has a firewall without Outage", c.Node.Name)
		}
		all = append(all, c)
		if len(all) == 3 {
			cancel()
		}
		return &fakeRunner{}, nil
	}}

	if err := Run(ctx, config); err != nil {
		t.Errorf("Run returned %v after being cancelled, want nil", err)
	}
	if len(all) != 3 {
		t.Fatalf("the demo started %d agents, want 3", len(all))
	}

	sockets, states := map[string]bool{}, map[string]bool{}
	for i, c := range all {
		if err := c.Validate(); err != nil {
			t.Errorf("%s has an invalid configuration: %v", c.Node.Name, err)
		}
		if c.Mesh.Listen != "127.0.0.1:0" || (len(c.Cluster.Join) == 1) != (i > 0) {
			t.Errorf("%s listens on %s and joins %v, want loopback, and one join address unless it is the first", c.Node.Name, c.Mesh.Listen, c.Cluster.Join)
		}
		if c.HTTP.IsOn() {
			t.Errorf("%s serves HTTP on %s, which could conflict with a real agent", c.Node.Name, c.HTTP.Listen)
		}
		sockets[c.Control.Socket], states[c.Node.StateDir] = true, true
		for _, path := range []string{c.Control.Socket, c.Node.StateDir, c.Cluster.SecretFile} {
			if !strings.HasPrefix(path, filepath.Clean(os.TempDir())+"/") {
				t.Errorf("%s uses %s, want a path in the temporary directory", c.Node.Name, path)
			}
		}
	}

	if len(sockets) != 3 || len(states) != 3 {
		t.Errorf("got the sockets %v and state directories %v, want 3 of each", sockets, states)
	}
	if n := len(all[2].Attachments); n != 3 {
		t.Errorf("%s has %d attachments, want 3", all[2].Node.Name, n)
	}
	if n := len(all[1].Devices.Rules); n != 3 {
		t.Errorf("%s has %d rules, want 3", all[1].Node.Name, n)
	}
}

// fakeRunner is an agent that runs until its context is cancelled. If end is set, it fails immediately with that
// error.
type fakeRunner struct {
	controltest.Agent
	end error
}

func (f *fakeRunner) Run(ctx context.Context) error {
	if f.end != nil {
		return f.end
	}
	<-ctx.Done()
	return nil
}

func TestRoundTrips(t *testing.T) {
	host, stick := net.Pipe()
	defer host.Close()
	served := make(chan error, 1)
	go func() { served <- ServeStick(t.Context(), stick) }()
	times, err := roundTrips(host, time.Now())
	if err != nil || len(times) != roundTripCount {
		t.Errorf("got %d round trips, %v; want %d", len(times), err, roundTripCount)
	}
	host.Close()
	wait.Receive(t, "the server to end", served)

	host, other := net.Pipe()
	defer host.Close()
	go func() {
		buf := make([]byte, 100)
		other.Read(buf)
		io.WriteString(other, "PONG 7\n")
		other.Close()
	}()
	if _, err := roundTrips(host, time.Now()); err == nil || !strings.Contains(err.Error(), `expected "PONG 0", got "PONG 7"`) {
		t.Errorf("got %v for a wrong response, want an error with both texts", err)
	}
}
