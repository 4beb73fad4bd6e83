package cgroup

import (
	"os"
	"os/exec"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	m.Run()
}

// startIn starts a shell script in a new group, which is removed when the test ends.
func startIn(t *testing.T, script string) (Group, *exec.Cmd) {
	lab.NeedRoot(t)
	group, err := New()
	if err != nil {
		t.Fatal(err)
	}

	cmd := exec.Command("sh", "-c", script)
	t.Cleanup(func() {
		if err := group.Remove(); err != nil {
			t.Error(err)
		}
		_ = cmd.Wait()
		if _, err := os.Stat(string(group)); err == nil {
			t.Errorf("%s still exists after Remove", group)
		}
	})
	if err := group.Start(cmd); err != nil {
		t.Fatal(err)
	}
	return group, cmd
}

// A container's root group contains processes, so it cannot delegate controllers. New must move the processes to a
// child group, and enable the controllers.
func TestControllersInContainer(t *testing.T) {
	container, cmd := startIn(t, "exec sleep 600")
	t.Setenv(parentVariable, string(container))
	machine, err := New()
	if err != nil {
		t.Fatal(err)
	}
	want, _ := container.read("cgroup.controllers")
	want = slices.DeleteFunc(want, func(name string) bool { return !slices.Contains(controllers, name) })
	if got, err := machine.read("cgroup.controllers"); err != nil || !slices.Equal(got, want) {
		t.Errorf("the new group has the controllers %v, %v; want %v", got, err, want)
	}
	if left, err := container.read("cgroup.procs"); err != nil || len(left) > 0 {
		t.Errorf("the container's root still has the processes %v, %v", left, err)
	}
	if moved, err := container.read("init/cgroup.procs"); err != nil || !slices.Equal(moved, []string{strconv.Itoa(cmd.Process.Pid)}) {
		t.Errorf("the group init has the processes %v, %v; want the container's", moved, err)
	}
}

// ProcessorTime must include daemons. rusage misses them, because no parent waits for them.
func TestProcessorTimeOfDaemon(t *testing.T) {
	group, cmd := startIn(t, "while :; do :; done &")
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	wait.For(t, "the daemon's processor time", func() error {
		used, err := group.ProcessorTime()
		if err == nil && used < 100*time.Millisecond {
			return os.ErrDeadlineExceeded
		}
		return err
	})
}
