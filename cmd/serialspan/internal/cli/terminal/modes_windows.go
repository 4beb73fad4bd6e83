package terminal

import (
	"fmt"
	"os"

	"golang.org/x/sys/windows"
)

// check fails if the handle is not a console. It also enables escape sequences on a console's output. This is
// the right place, because all code that prints escape sequences first checks for a terminal.
func check(fd int) error {
	var mode uint32
	err := windows.GetConsoleMode(windows.Handle(fd), &mode)
	if columns, _ := size(fd); err == nil && columns > 0 { // only an output handle has a size
		_ = windows.SetConsoleMode(windows.Handle(fd), mode|windows.ENABLE_VIRTUAL_TERMINAL_PROCESSING) // supported since Windows 10
	}
	return err
}

func size(fd int) (columns, rows int) {
	var info windows.ConsoleScreenBufferInfo
	if windows.GetConsoleScreenBufferInfo(windows.Handle(fd), &info) != nil {
		return 0, 0
	}
	return int(info.Window.Right-info.Window.Left) + 1, int(info.Window.Bottom-info.Window.Top) + 1
}

// hideInput switches the echo off.
func hideInput(f *os.File) (restore func(), err error) {
	return change(f, windows.ENABLE_ECHO_INPUT, 0)
}

// MakeRaw makes the console deliver each key immediately, including Ctrl-C, and special keys as escape
// sequences. The function restore restores the previous settings, and may be called twice.
func MakeRaw(f *os.File) (restore func(), err error) {
	return change(f, windows.ENABLE_ECHO_INPUT|windows.ENABLE_LINE_INPUT|windows.ENABLE_PROCESSED_INPUT, windows.ENABLE_VIRTUAL_TERMINAL_INPUT)
}

func change(f *os.File, off, on uint32) (restore func(), err error) {
	var before uint32
	err = control(f, func(fd int) error {
		if err := windows.GetConsoleMode(windows.Handle(fd), &before); err != nil {
			return err
		}
		return windows.SetConsoleMode(windows.Handle(fd), before&^off|on)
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
