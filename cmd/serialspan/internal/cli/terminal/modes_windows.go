package terminal

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"
	"golang.org/x/term"
)

// enableEscapes makes a console's output interpret escape sequences, which Windows 10 and later support.
func enableEscapes(fd int) {
	var mode uint32
	if _, _, err := term.GetSize(fd); err == nil && windows.GetConsoleMode(windows.Handle(fd), &mode) == nil { // only an output has a size
		_ = windows.SetConsoleMode(windows.Handle(fd), mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING)
	}
}

// hideInput switches the echo off.
func hideInput(f *os.File) (restore func(), err error) {
	var before uint32
	err = control(f, func(fd int) error {
		if err := windows.GetConsoleMode(windows.Handle(fd), &before); err != nil {
			return err
		}
		return windows.SetConsoleMode(windows.Handle(fd), before&^windows.ENABLE_ECHO_INPUT)
	})
	if err != nil {
		return nil, fmt.Errorf("change terminal settings: %w", err)
	}
	return func() {
		control(f, func(fd int) error { return windows.SetConsoleMode(windows.Handle(fd), before) })
	}, nil
}

// checkForeground fails if the handle is not a console. Windows has no background jobs.
func checkForeground(fd int) error { return check(fd) }
