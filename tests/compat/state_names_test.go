package compat

import (
	"fmt"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// TestPromiseInheritedSettings switches between a release and this tree. What a name has inherited must survive a
// downgrade, and what the user changes under the release must survive the next upgrade without a problem.
func TestPromiseInheritedSettings(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	today := release{name: "this tree", program: lab.Program(t)}

	releases.ForEach(t, "0.8.0", func(t *testing.T, r releases.Release) {
		old := release{name: r.Version, program: lab.ProgramOf(t, r.Revision)}
		h := newPublicHome(t, old, "home")
		sysfs, first, second := h.network.Host("home").NewSysfs(t), lab.NewTTY(t), lab.NewTTY(t)
		sysfs.Plug(first, "1-1", "K7Q2M9XA")
		sysfs.Plug(second, "1-2", "R4T8W3ZB")

		run := func(by release, want string, commands ...[]string) {
			t.Helper()
			home := lab.StartAgentBy(t, by.program, h.network.Host("home"), "home", h.path("cluster.secret"), lab.Settings{
				"node":    lab.Settings{"state_dir": h.path("home")},
				"devices": lab.Settings{"rules": []lab.Settings{{"match": lab.Settings{"serial": "K7Q2M9XA"}, "allow": "none"}}},
			})
			defer home.Stop()
			home.WaitControl()
			for _, command := range commands {
				home.MustRun(command...)
			}
			wait.For(t, by.name+" to show "+want, func() error { return checkLock(t, home, want) })
		}

		run(old, "K7Q2M9XA 1s none", []string{"publish", first.Path, "--name", "lock", "--max-stale", "1s"})
		run(today, "K7Q2M9XA 1s none")
		run(today, "R4T8W3ZB 1s none", []string{"publish", "lock", "--name", "old"}, []string{"publish", second.Path, "--name", "lock"})
		run(old, "R4T8W3ZB 1s none")
		run(old, "R4T8W3ZB off none", []string{"unpublish", "lock"}, []string{"publish", second.Path, "--name", "lock"})
		run(today, "R4T8W3ZB off none")
	})
}

// checkLock compares the serial number, max_stale and allow of the device "lock", which must not be weakened.
func checkLock(t *testing.T, a *lab.Agent, want string) error {
	ports, err := a.Client().Ports(t.Context())
	at := slices.IndexFunc(ports, func(p client.SerialPort) bool { return p.Device == "lock" })
	if at < 0 {
		return fmt.Errorf("the ports are %+v: %v", ports, err)
	}
	if p := ports[at]; p.Hardware.Serial+" "+p.StaleLimits.MaxStale.Value+" "+p.Access.Allow != want {
		return fmt.Errorf("the port is %+v", p)
	}

	status, err := a.Client().Status(t.Context())
	if slices.ContainsFunc(status.ProblemDetails, func(p client.Problem) bool { return p.Code == problem.DeviceWeakened }) {
		return fmt.Errorf("the problems are %q", status.Problems)
	}
	return err
}
