// Command serialspan contains the agent and all user commands. Each command has its own file, with its help
// text and flags. Longer implementations are in packages under internal. The package internal/agent connects
// mesh, registry and bridge.
//
// Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 busy or refused, 5 no agent.
package main

import (
	"context"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/serialspan/serialspan/bridge/publish"
)

func main() { os.Exit(Main()) }

// interruptGrace is how long a command may keep running after a signal. The command may be blocked in a call
// that a context cannot cancel, such as opening a named pipe or writing to a pipe that nobody reads.
const interruptGrace = 3 * time.Second

// Main runs the command line and returns the exit code. On SIGINT, SIGTERM and SIGHUP the
// command stops and cleans up.
func Main() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, newAgent: newAgent, openStick: publish.OpenSimulatedPTY}
	ended := make(chan struct{})
	defer close(ended)
	defer context.AfterFunc(ctx, func() { a.exitIfStuck(ended) })()
	return a.run(ctx, os.Args[1:])
}

// exitIfStuck ends the process after interruptGrace, unless the command has ended or must clean up.
func (a *app) exitIfStuck(ended <-chan struct{}) {
	for {
		select {
		case <-ended:
			return
		case <-time.After(interruptGrace):
			if !a.mustCleanUp.Load() {
				os.Exit(exitFailed)
			}
		}
	}
}
