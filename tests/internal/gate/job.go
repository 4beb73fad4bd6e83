package main

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"
)

// Priorities, for nice(1). Tests that wait for real programs get a processor before unit tests
// do, and unit tests before the compiler.
const (
	low    = 5
	lowest = 19
)

// isolate gives a command a devpts and a list of network namespaces of its own. Tests name PTYs
// by number. In a shared devpts another test gets that number as soon as it is free.
const isolate = `mount -t devpts -o newinstance,ptmxmode=666,mode=620,gid=5 devpts /dev/pts
mount --bind /dev/pts/ptmx /dev/ptmx
mkdir -p /run/netns
mount -t tmpfs tmpfs /run/netns
exec "$@"`

// job is one command.
type job struct {
	args    []string
	dir     string   // relative to the repository's root
	env     []string // in addition to the gate's
	variant string   // tells runs of the same tests apart in the report
	events  bool     // it prints what go test -json prints
	private bool     // it runs under isolate where that is possible
	nice    int
}

// run runs a job and gives its output to the report. The end of ctx interrupts the job, which is no failure.
func (g *gate) run(ctx context.Context, j job) {
	args := j.args
	if j.nice != 0 {
		args = slices.Concat([]string{"nice", "-n", strconv.Itoa(j.nice)}, args)
	}
	if j.private && g.private {
		args = slices.Concat([]string{"unshare", "--mount", "sh", "-ec", isolate, "sh"}, args)
	}
	cmd := exec.CommandContext(ctx, args[0], args[1:]...)
	cmd.Dir, cmd.Env = j.dir, slices.Concat(os.Environ(), g.env, j.env)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGINT) }
	cmd.WaitDelay = 10 * time.Second
	var text bytes.Buffer
	cmd.Stdout, cmd.Stderr = &text, &text
	events, writer := io.Pipe()
	if j.events {
		cmd.Stdout = writer
	}
	var err error
	go func() {
		err = cmd.Run()
		_ = writer.Close()
	}()
	failed := g.report.read(ctx, events, j.variant)
	_, _ = io.Copy(io.Discard, events) // the job has ended after this
	switch {
	case ctx.Err() != nil:
		g.report.print("stopped\t" + strings.Join(j.args, " ") + "\n")
	case err != nil && !failed:
		g.report.broken(strings.Join(slices.Concat(j.env, j.args), " "), fmt.Sprintf("%v\n%s", err, &text))
	case err != nil:
		g.report.print(text.String())
	}
}
