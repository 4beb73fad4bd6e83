package compat

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/wait"
)

// meterRule names each of the lab's USB sticks after its host, so a second stick can take the name of the first.
var meterRule = lab.Settings{"match": lab.Settings{"vid": "1209", "pid": "0001"}, "name": "{{.Node}}-meter"}

// replaceAdapter plugs in an adapter that matches meterRule, and then puts a second one in its USB port. The first
// adapter moves to the next port, so the agent reports device-replaced.
func replaceAdapter(t *testing.T, a *lab.Agent, sysfs *lab.Sysfs) {
	t.Helper()
	first, second := lab.NewTTY(t), lab.NewTTY(t)
	plug := func(tty *lab.TTY, port, serial, device string) {
		a.Stop()
		sysfs.Unplug(port)
		sysfs.Plug(tty, port, serial)
		a.Start()
		a.WaitControl()

		wait.Until(t, serial+" to be "+device, func() bool {
			found, err := a.Client().Resolve(t.Context(), device)
			return err == nil && found.Device.Hardware.Serial == serial
		})
	}

	plug(first, "1-1", "K7Q2M9XA", a.Name+"-meter")
	plug(second, "1-1", "R4T8W3ZB", a.Name+"-meter")
	plug(first, "1-2", "K7Q2M9XA", a.Name+"-meter-2")
	observe.WaitProblemCode(t, a, problem.DeviceReplaced, a.Name+"-meter")
}

// state080 is the state that is new in 0.8.0:
//
//   - replaced.json, with a name that has passed to a second adapter
//   - default-allow.json, with the value that the variable had while the file restricted access
//   - max_stale in published-options.json
type state080 struct {
	*stateFixture
	lock *lab.TTY
}

const defaultAllowAll = "SERIALSPAN_DEVICES_DEFAULT_ALLOW=all"

// makeState080 creates the state with the given release, and stops the agent.
func makeState080(t *testing.T, maker release) state080 {
	s := state080{stateFixture: newPublicHome(t, maker, "home"), lock: lab.NewTTY(t)}
	s.write("home.secret", s.read("cluster.secret"))
	sysfs := s.network.Host("home").NewSysfs(t)

	home := s.start(maker)
	replaceAdapter(t, home, sysfs)
	home.MustRun("publish", "home-meter", "--max-stale", "3s")
	home.Stop()
	return s
}

func (s state080) start(r release) *lab.Agent {
	s.t.Helper()
	options := lab.AgentOptions{Program: r.program, Host: s.network.Host("home"), Env: []string{defaultAllowAll}}
	restricted := lab.Settings{"match": lab.Settings{"path": s.lock.Path}, "name": "lock", "allow": "none"}
	return lab.StartAgentWith(s.t, options, "home", s.path("home.secret"), lab.Settings{
		"node":    lab.Settings{"state_dir": s.path("home")},
		"devices": lab.Settings{"rules": []lab.Settings{restricted, meterRule}},
	})
}

// wantOpenedBy loads the state with the other release and then with the original one.
func (s state080) wantOpenedBy(other release) {
	s.t.Helper()
	for _, r := range s.maker.readers(other) {
		// Without default-allow.json, the variable would count as new, and unlock the devices.
		s.wantLockedWithoutFile(r, defaultAllowAll)

		home := s.start(r)
		observe.WaitProblemCode(s.t, home, problem.DeviceReplaced, "home-meter")
		ports, err := home.Client().Ports(s.t.Context())
		if err != nil {
			s.t.Fatal(err)
		}

		limits := map[string]string{}
		for _, p := range ports {
			limits[p.Device] = p.StaleLimits.MaxStale.Value
		}
		if got := limits["home-meter"]; got != "3s" {
			s.t.Errorf("%s shows max_stale %q on the state of %s, want 3s", r.name, got, s.maker.name)
		}
		home.Stop()
	}
}
