//go:build unix

package terminal

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// enableEscapes does nothing, because a terminal always interprets escape sequences.
func enableEscapes(int) {}

// hideInput switches the echo off.
func hideInput(f *os.File) (restore func(), err error) {
	var before unix.Termios
	err = control(f, func(fd int) error {
		settings, err := unix.IoctlGetTermios(fd, getModes)
		if err != nil {
			return err
		}
		before = *settings
		settings.Lflag &^= unix.ECHO
		return unix.IoctlSetTermios(fd, setModes, settings)
	})
	if err != nil {
		return nil, fmt.Errorf("change terminal settings: %w", err)
	}
	return func() {
		control(f, func(fd int) error { return unix.IoctlSetTermios(fd, setModes, &before) })
	}, nil
}

// checkForeground fails unless this process is in the foreground of the terminal. A read would stop it otherwise.
func checkForeground(fd int) error {
	foreground, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	if own, _ := unix.Getpgid(0); err == nil && foreground != own {
		return errors.New("the process is in the background")
	}
	return err
}
