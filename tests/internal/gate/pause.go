package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Between two pauses, a process runs for a random time below a bound. The bound is the time that it has run so far,
// within these limits. So a test of 100 ms is paused several times.
const (
	shortestBound = 20 * time.Millisecond
	longestBound  = 5 * time.Second
)

// A pause restarts the hold time, which would never expire between frequent pauses. So once the bound has reached
// longestBound, one of every calmEvery runs lasts longer than the default hold time of 15 s.
const (
	calmEvery = 5
	calmTime  = 20 * time.Second
)

// pauser returns the words that go before a test binary, so that it runs with the gate's pauses. It returns nil if
// there are no pauses.
func (g *gate) pauser() []string {
	if g.pause == 0 {
		return nil
	}
	return []string{g.program, "-pause=" + g.pause.String(), "exec"}
}

// runWithPauses implements gate exec. It runs a program, and pauses it again and again for length, as a stalled host
// would. It returns errFailed if the program fails.
//
// It signals only that process. A test may have stopped one of its own children, which must stay stopped.
func runWithPauses(ctx context.Context, length time.Duration, args []string) error {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdin, cmd.Stdout, cmd.Stderr = os.Stdin, os.Stdout, os.Stderr
	if err := cmd.Start(); err != nil {
		return err
	}

	// An interrupt goes to the whole process group, so it is enough to let the program continue.
	ctx, cancel := context.WithCancel(ctx)
	ended := make(chan error, 1)
	go func() {
		defer cancel()
		ended <- cmd.Wait()
	}()
	pauseRepeatedly(ctx, length, func(s os.Signal) { _ = cmd.Process.Signal(s) }) // fails if the program has exited

	err := <-ended
	if exit, ok := errors.AsType[*exec.ExitError](err); ok && exit.Exited() {
		return errFailed
	}
	if err != nil {
		return fmt.Errorf("run %s: %w", args[0], err)
	}
	return nil
}

// pauseRepeatedly sends SIGSTOP and SIGCONT in turn until ctx is done. The last signal is always SIGCONT.
func pauseRepeatedly(ctx context.Context, length time.Duration, send func(os.Signal)) {
	var ran time.Duration
	for n := 0; ; n++ {
		next := rand.N(min(max(ran, shortestBound), longestBound))
		if ran >= longestBound && n%calmEvery == 0 {
			next = calmTime
		}
		if !sleep(ctx, next) {
			return
		}
		ran += next

		send(syscall.SIGSTOP)
		sleep(ctx, length)
		send(syscall.SIGCONT)
	}
}

// sleep waits for d or until ctx is done, and reports whether ctx is still active.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}
