//go:build unix

package main

import (
	"fmt"
	"os"
	"syscall"

	"github.com/spf13/cobra"
)

// startAgain executes the program again, with the same process ID, arguments and terminal.
func startAgain() error {
	program, err := os.Executable()
	if err == nil {
		err = syscall.Exec(program, os.Args, os.Environ())
	}
	return fmt.Errorf("restart the agent: %w; start it again", err)
}

// adaptAgent does nothing on Unix. On Windows it extends the "agent" command.
func (a *app) adaptAgent(*cobra.Command) {}

// plainPaths returns line unchanged. Only Windows paths need rewriting.
func plainPaths(line string) string { return line }
