package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/tests/internal/cgroup"
	"github.com/serialspan/serialspan/tests/scope"
)

// Priorities, as values of nice(1).
const (
	low  = 5
	idle = 19
)

// yield makes a command take only idle processor time. Linux shares the processors equally among
// sessions ("autogroups" in sched(7)), so the command's session needs the low priority too.
const yield = `{ echo 19 >/proc/self/autogroup; } 2>/dev/null
exec chrt --idle 0 "$@"`

// isolate gives a command a private devpts and /run/netns. Tests refer to PTYs by number, and in a shared devpts
// another test could reuse a number as soon as it is free.
const isolate = `mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts /dev/pts
mount --bind /dev/pts/ptmx /dev/ptmx
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
exec "$@"`

// job describes a command for the gate to run.
type job struct {
	name    string
	args    []string
	dir     string   // relative to the repository's root
	env     []string // added to the gate's environment
	variant string   // distinguishes runs of the same tests in the report
	events  bool     // the output is in go test -json format
	private bool     // run under isolate if possible
	nice    int
}

// command returns the job's command, which runs in its own process group and is interrupted when ctx is done.
func (g *gate) command(ctx context.Context, j job) *exec.Cmd {
	args := j.args
	switch j.nice {
	case idle:
		args = slices.Concat([]string{"sh", "-c", yield, "sh"}, args)
	case low:
		args = slices.Concat([]string{"nice", "-n", strconv.Itoa(low)}, args)
	}
	if j.private && g.private {
		args = slices.Concat([]string{"unshare", "--mount", "sh", "-ec", isolate, "sh"}, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	all := []string{scope.AllVariable + "=1"} // a job selects its tests with flags, or clears the variable
	cmd.Dir, cmd.Env = j.dir, slices.Concat(os.Environ(), all, g.env, j.env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: j.nice == idle, Setpgid: j.nice != idle}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second
	return cmd
}

// run runs a job, passes its output to the report, and returns its timing. A job that is interrupted by ctx does
// not count as failed.
func (g *gate) run(ctx context.Context, j job) timed {
	cmd := g.command(ctx, j)
	var text bytes.Buffer
	cmd.Stdout, cmd.Stderr = &text, &text
	events, writer := io.Pipe()
	if j.events {
		cmd.Stdout = writer
	}

	began, times := time.Now(), timed{name: withVariant(j.name, j.variant)}
	var err error
	go func() {
		if g.counted {
			times.processor, err = runInGroup(cmd, j.nice)
		} else {
			times.processor, err = runPlain(cmd)
		}
		_ = writer.Close()
	}()
	failed := g.report.read(ctx, events, j.variant)
	_, _ = io.Copy(io.Discard, events) // wait for the job to exit

	switch {
	case ctx.Err() != nil:
		if cmd.Process != nil { // a child that was just starting may have missed the interrupt
			_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		}
		g.report.print("stopped\t" + strings.Join(j.args, " ") + "\n")
	case err != nil && !failed:
		g.report.broken(strings.Join(slices.Concat(j.env, j.args), " "), fmt.Sprintf("%v\n%s", err, &text))
	case err != nil:
		g.report.print(text.String())
	}

	times.took = time.Since(began)
	return times
}

// runPlain runs a command, and returns the CPU time used by it and the children that it waited for.
func runPlain(cmd *exec.Cmd) (time.Duration, error) {
	err := cmd.Run()
	if cmd.ProcessState == nil {
		return 0, err
	}
	return cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime(), err
}

// runInGroup runs a command in a new control group, and returns the group's total CPU time. Unlike runPlain, this
// includes daemons and Debian machines.
func runInGroup(cmd *exec.Cmd, nice int) (used time.Duration, err error) {
	group, err := cgroup.New()
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, group.Remove()) }()
	leaf, err := group.Child("job") // a group that contains processes cannot delegate controllers
	if err != nil {
		return 0, err
	}
	if err := group.SetNice(nice); err != nil {
		return 0, err
	}

	cmd.Env = append(cmd.Env, group.Env())
	if err := leaf.Start(cmd); err != nil {
		return 0, err
	}
	ended := cmd.Wait()
	used, err = group.ProcessorTime()
	return used, errors.Join(ended, err)
}
