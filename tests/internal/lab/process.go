package lab

import (
	"bytes"
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Process is a helper program started by Run.
type Process struct {
	// PID is the process ID of the program itself, even when it runs on a Host.
	PID int

	mu     sync.Mutex
	output bytes.Buffer
}

// Run starts a program on host, or locally if host is nil. When the test ends, the program gets SIGTERM, followed
// by SIGKILL after 5 s. Its output is logged if the test failed.
func Run(tb testing.TB, host *Host, program string, args ...string) *Process {
	tb.Helper()
	p := &Process{}
	ctx, cancel := context.WithCancel(context.Background())
	cmd := command(ctx, host, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	cmd.Stdout, cmd.Stderr = p, p
	if err := cmd.Start(); err != nil {
		cancel()
		tb.Fatalf("start %s: %v", program, err)
	}
	p.PID = cmd.Process.Pid

	tb.Cleanup(func() {
		cancel()
		_ = cmd.Wait()
		if tb.Failed() {
			tb.Logf("%s:\n%s", strings.Join(append([]string{program}, args...), " "), p.Output())
		}
	})
	return p
}

// Write collects the program's output. Tests should not call it.
func (p *Process) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.Write(b)
}

// Output returns what the program has written so far.
func (p *Process) Output() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.output.String()
}
