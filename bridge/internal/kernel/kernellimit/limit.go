// Package kernellimit names the Linux limits behind misleading errors. For example, the kernel reports
// "no space left on device" when it runs out of PTYs. Each function returns any other error, or nil, unchanged.
package kernellimit

import (
	"errors"
	"syscall"

	"github.com/serialspan/serialspan/mesh/problem"
)

// PTYs explains an error from opening ptmx; see pty(7).
func PTYs(err error) error {
	return explain(err, syscall.ENOSPC, "the limit on PTYs has been reached", "raise sysctl kernel.pty.max, or the max option of the devpts mount")
}

// Watches explains an error from inotify_add_watch(2).
func Watches(err error) error {
	return explain(err, syscall.ENOSPC, "the limit on inotify watches has been reached", "raise sysctl fs.inotify.max_user_watches")
}

// Instances explains an error from inotify_init(2).
func Instances(err error) error {
	return explain(err, syscall.EMFILE, "too many open files or inotify instances", "raise sysctl fs.inotify.max_user_instances, or the open file limit")
}

func explain(err error, errno syscall.Errno, cause, next string) error {
	if errors.Is(err, errno) {
		return problem.Advise(&limitError{cause, err}, next)
	}
	return err
}

// limitError wraps an error, and replaces its message with text.
type limitError struct {
	text  string
	cause error
}

func (e *limitError) Error() string { return e.text }
func (e *limitError) Unwrap() error { return e.cause }
