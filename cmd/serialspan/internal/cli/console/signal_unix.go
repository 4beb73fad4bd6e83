//go:build unix

package console

import (
	"os/signal"
	"syscall"
)

// ignoreSuspend keeps SIGTSTP from stopping the process while the terminal is raw, until undo is called.
func ignoreSuspend() (undo func()) {
	signal.Ignore(syscall.SIGTSTP)
	return func() { signal.Reset(syscall.SIGTSTP) }
}
