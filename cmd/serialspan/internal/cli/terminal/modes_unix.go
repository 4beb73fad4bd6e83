//go:build unix

package terminal

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// check fails if the descriptor is not a terminal.
func check(fd int) error {
	_, err := unix.IoctlGetTermios(fd, getModes)
	return err
}

func size(fd int) (columns, rows int) {
	size, err := unix.IoctlGetWinsize(fd, unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return int(size.Col), int(size.Row)
}

// hideInput switches the echo off.
func hideInput(f *os.File) (restore func(), err error) {
	return change(f, func(t *unix.Termios) { t.Lflag &^= unix.ECHO })
}

// MakeRaw puts the terminal into raw mode, like cfmakeraw(3). The function restore restores the previous
// settings, and may be called twice.
func MakeRaw(f *os.File) (restore func(), err error) {
	return change(f, func(t *unix.Termios) {
		t.Iflag &^= unix.IGNBRK | unix.BRKINT | unix.PARMRK | unix.ISTRIP | unix.INLCR | unix.IGNCR | unix.ICRNL | unix.IXON
		t.Oflag &^= unix.OPOST
		t.Lflag &^= unix.ECHO | unix.ECHONL | unix.ICANON | unix.ISIG | unix.IEXTEN
		t.Cflag &^= unix.CSIZE | unix.PARENB
		t.Cflag |= unix.CS8
		t.Cc[unix.VMIN], t.Cc[unix.VTIME] = 1, 0
	})
}

func change(f *os.File, edit func(*unix.Termios)) (restore func(), err error) {
	var before unix.Termios
	err = control(f, func(fd int) error {
		settings, err := unix.IoctlGetTermios(fd, getModes)
		if err != nil {
			return err
		}
		before = *settings
		edit(settings)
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
