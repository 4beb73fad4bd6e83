// Command serialspan is the agent and all commands of the user, with one file per
// command. A file has the command's help text and flags; longer work is in a package below
// internal. internal/agent connects mesh, registry and bridge.
//
// Exit codes: 0 done, 1 failed, 2 wrong usage, 3 not found, 4 busy or refused,
// 5 no agent.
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

// interruptGrace is how long a command may go on after a signal. It may be in a call that no
// context ends, such as the open of a named pipe or a write to a pipe that nobody reads.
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
