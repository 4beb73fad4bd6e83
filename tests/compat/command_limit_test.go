package compat

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/internal/releases"
	"github.com/serialspan/serialspan/tests/wait"
)

// Version 0.9.0 ignores the option max_stale_to_device. It must say that the limit is gone, and the steps for going
// back must keep it.
func TestPromiseCommandLimitGoingBack(t *testing.T) {
	t.Parallel()
	lab.NeedRoot(t)
	today := release{name: "this tree", program: lab.Program(t)}
	old := release{name: "0.9.0", program: lab.ProgramOf(t, releases.V090)}
	h := newPublicHome(t, old, "home")
	lock := lab.NewTTY(t)
	h.network.Host("home").NewSysfs(t).Plug(lock, "1-1", "K7Q2M9XA")

	start := func(by release) *lab.Agent {
		settings := lab.Settings{"node": lab.Settings{"state_dir": h.path("home")}}
		home := lab.StartAgentBy(t, by.program, h.network.Host("home"), "home", h.path("cluster.secret"), settings)
		home.WaitControl()
		return home
	}
	wantMaxStale := func(home *lab.Agent) {
		wait.For(t, "max_stale of 1s", func() error { return checkLock(t, home, "K7Q2M9XA 1s ") }) // it has no allow list
	}

	home := start(today)
	home.MustRun("publish", lock.Path, "--name", "lock", "--max-stale-to-device", "1s")
	home.Stop()

	home = start(old)
	observe.WaitProblemCode(t, home, problem.DeviceWeakened, "lock")
	home.MustRun("publish", "lock", "--max-stale", "1s")
	wantMaxStale(home)
	home.Stop()

	wantMaxStale(start(today))
}
