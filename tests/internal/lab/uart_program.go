package lab

import (
	"context"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// RunWithUARTs is like Run, but the program can use the simulated UARTs.
func RunWithUARTs(tb testing.TB, host *Host, uarts []*UART, program string, args ...string) *Process {
	tb.Helper()
	p := &Process{}
	ctx, cancel := context.WithCancel(context.Background())
	cmd := command(ctx, host, program, args...)
	cmd.Cancel = func() error { return cmd.Process.Signal(unix.SIGTERM) }
	cmd.WaitDelay = 5 * time.Second
	cmd.Stdout, cmd.Stderr = p, p

	var server sync.WaitGroup
	started := make(chan error)
	server.Go(func() {
		listener, err := startFiltered(cmd)
		started <- err
		if err == nil {
			serveUARTs(listener, uarts)
		}
	})
	if err := <-started; err != nil {
		cancel()
		tb.Fatalf("start %s: %v", program, err)
	}
	p.PID = cmd.Process.Pid

	tb.Cleanup(func() {
		cancel()
		_ = cmd.Wait()
		server.Wait()
		if tb.Failed() {
			tb.Logf("%s:\n%s", program, tail(p.Output()))
		}
	})
	return p
}

// Modes returns the port's termios, with its data bits and parity, and the TIOCM bits that are on.
func (u *UART) Modes() (t unix.Termios, modem int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.termiosLocked(), u.modem
}

// Write sends bytes from the device.
func (u *UART) Write(p []byte) (int, error) { return u.tty.Write(p) }
