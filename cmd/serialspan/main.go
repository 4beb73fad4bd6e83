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
)

func main() { os.Exit(Main()) }

// Main runs the command line and returns the exit code. On SIGINT, SIGTERM and SIGHUP the
// command stops and cleans up.
func Main() int {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	a := &app{in: os.Stdin, out: os.Stdout, err: os.Stderr, newAgent: newAgent, openStick: openStick}
	return a.run(ctx, os.Args[1:])
}
