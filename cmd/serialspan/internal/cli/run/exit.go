// Package run is "serialspan run": it opens devices, starts a program, and stands in for that
// program towards its parent. Signals, stops and the exit status pass through. The program stays
// in our process group and gets our standard files, so it has the terminal itself.
//
// Run makes this process a subreaper and waits for all its children, so only one may run.
package run

import (
	"fmt"
	"sync"
)

// Exit is the error of a run whose exit code is not one of serialspan's own.
type Exit struct {
	Code int
	Err  error // why the program did not start; nil: it has run, and there is nothing to print
}

func (e *Exit) Error() string {
	if e.Err == nil {
		return fmt.Sprintf("exit status %d", e.Code)
	}
	return e.Err.Error()
}

// Notes returns a function that passes each text to print once in a row: a program may repeat a
// refused setting for ever.
func Notes(print func(format string, args ...any)) func(error) {
	var mu sync.Mutex
	last := ""
	return func(err error) {
		mu.Lock()
		defer mu.Unlock()
		if text := err.Error(); text != last {
			last = text
			print("%s", text)
		}
	}
}
