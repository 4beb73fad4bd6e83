package compat

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/haapp"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// state050 is the state that is new in 0.5.0:
//
//   - usb-buses.json, for two identical sticks on different controllers
//   - tty-rules.json, with a rule that now matches a different stick, and a removed rule
//   - join-addresses.json, with the address of a removed member
//   - access.json
//   - the Home Assistant app's web-admin.token, which sets the key http.admin_token_file
type state050 struct {
	*stateFixture
	ruleTTY, otherTTY, boiler, pump *lab.TTY
	app                             haapp.App
	token                           string
}

// makeState050 creates the state with the given release, and stops the agents.
func makeState050(t *testing.T, maker release) *state050 {
	s := &state050{
		stateFixture: &stateFixture{t: t, network: lab.NewNetwork(t, "home", "gone"), dir: t.TempDir(), maker: maker},
		ruleTTY:      lab.NewTTY(t), otherTTY: lab.NewTTY(t), boiler: lab.NewTTY(t), pump: lab.NewTTY(t), app: haapp.New(t),
	}
	secret, err := os.ReadFile(lab.NewSecretBy(t, maker.program))
	if err != nil {
		t.Fatal(err)
	}
	s.write("cluster.secret", secret)

	gone := lab.StartAgentBy(t, maker.program, s.network.Host("gone"), "gone", s.path("cluster.secret"), nil)
	s.boot(s.ruleTTY, s.otherTTY, "1-1", "2-1")
	home := s.start(maker, lab.Settings{"match": lab.Settings{"path": s.otherTTY.Path}, "name": "lock"})
	home.WaitDevice("switch")
	home.MustRun("publish", s.boiler.Path, "--name", "boiler")
	home.MustRun("publish", s.pump.Path, "--name", "pump")
	wait.For(t, "join-addresses.json", func() error {
		home.MustRun("status")
		_, err := os.Stat(s.path("home/join-addresses.json"))
		return err
	})

	gone.Stop()
	home.MustRun("nodes", "remove", "gone", "--yes")
	home.Stop()
	s.token = s.signIn(maker)

	s.boot(s.otherTTY, s.ruleTTY, "2-1", "1-1")
	home = s.start(maker)
	s.wantPorts(maker, home)
	home.Stop()
	return s
}

// boot sets the tty numbers and bus numbers for the next start.
func (s *state050) boot(cable, lock *lab.TTY, boilerPort, pumpPort string) {
	sysfs := s.network.Host("home").NewSysfs(s.t)
	sysfs.Plug(cable, "3-1", "K7Q2M9XA")
	sysfs.Plug(lock, "3-2", "R4T8W3ZB")
	sysfs.PlugInto(s.boiler, "onboard", boilerPort)
	sysfs.PlugInto(s.pump, "card", pumpPort)
}

// start starts home without a restricting rule, so that restrictions.json cannot mask a failure to read the new
// files.
func (s *state050) start(r release, more ...lab.Settings) *lab.Agent {
	s.t.Helper()
	rule := lab.Settings{"match": lab.Settings{"path": s.ruleTTY.Path}, "name": "switch", "allow": "all"}
	return lab.StartAgentBy(s.t, r.program, s.network.Host("home"), "home", s.path("cluster.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": s.path("home")},
		"cluster": lab.Settings{"join": []string{s.network.Host("gone").Addr.String()}},
		"devices": lab.Settings{"default_allow": "none", "rules": append(more, rule)},
	})
}

// signIn runs the app, and returns the admin token that it accepts.
func (s *state050) signIn(r release) string {
	s.t.Helper()
	s.app.Program = r.program
	token, stop := s.app.Start(lab.Settings{"web_admin": true})
	defer stop()
	const supervisor = "172.30.32.2"
	if status := s.app.Status(supervisor, "POST http://172.30.32.1:9646/admin/sign-in", token); status != http.StatusNoContent {
		s.t.Errorf("sign-in to %s returned status %d, want 204", r.name, status)
	}
	return token
}

func (s *state050) shapes() fileShapes {
	const name = "web-admin.token"
	all := s.stateFixture.shapes()
	if data, err := os.ReadFile(filepath.Join(s.app.Data, name)); err == nil {
		all[name] = shapeOf(name, data)
	}
	return all
}

// wantOpenedBy checks that the other release can load the state, and that the original one still can afterwards.
func (s *state050) wantOpenedBy(other release) {
	s.t.Helper()
	s.wantLockedIfEmpty(other)
	for _, r := range s.maker.readers(other) {
		if s.signIn(r) != s.token {
			s.t.Errorf("%s has replaced the admin token of %s", r.name, s.maker.name)
		}
		home := s.start(r)
		s.wantPorts(r, home)
		wait.For(s.t, r.name+" to know the member at the join address", func() error {
			if status := home.MustRun("status", "--json"); !strings.Contains(status, "a member that was removed") {
				return fmt.Errorf("the status is %s", status)
			}
			return nil
		})
		home.Stop()
	}
}

func (s *state050) wantPorts(r release, home *lab.Agent) {
	s.t.Helper()
	want := map[string]string{"switch": s.ruleTTY.Path + " none", "boiler": s.boiler.Path + " none", "pump": s.pump.Path + " none"}
	wait.For(s.t, fmt.Sprintf("%s to show the state of %s", r.name, s.maker.name), func() error {
		ports, err := home.Client().Ports(s.t.Context())
		have := map[string]string{}
		for _, p := range ports {
			if want[p.Device] != "" {
				have[p.Device] = p.Path + " " + p.Access.Allow
			}
		}
		if err == nil && !maps.Equal(have, want) {
			err = fmt.Errorf("the paths and access are %v, want %v", have, want)
		}
		return err
	})
}

// wantLockedIfEmpty checks that the stored access.json alone makes an agent with an empty configuration lock its
// devices.
func (s *state050) wantLockedIfEmpty(r release) {
	s.t.Helper()
	s.write("emptied/access.json", s.readState("access.json"))
	dir, err := os.MkdirTemp("", "ssp") // short enough for a socket
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = os.RemoveAll(dir) })
	socket := filepath.Join(dir, "s")
	lab.Run(s.t, lab.NewNetwork(s.t, "emptied").Host("emptied"), r.program, "agent", "--config", lab.WriteTemp(s.t, ""), "--set=devices.publish=listed",
		"--set=node.state_dir="+s.path("emptied"), "--set=cluster.secret_file="+s.path("cluster.secret"), "--set=control.socket="+socket)
	var status client.StatusAnswer
	wait.For(s.t, "the agent with an empty configuration", func() (err error) {
		status, err = client.New(client.Config{Socket: socket}).StatusAnswer(s.t.Context())
		return err
	})
	if !slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.ConfigEmpty }) {
		s.t.Errorf("%s is not locked by the access.json of %s: %q", r.name, s.maker.name, status.Problems)
	}
}
