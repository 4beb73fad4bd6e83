package pty

import "golang.org/x/sys/unix"

// ordinaryDiscipline is N_TTY, the line discipline of a port that has just been opened.
const ordinaryDiscipline = 0

// mayRead reports whether the slave has the ordinary line discipline. A read under another one can block forever: with
// N_MOUSE, it runs the input device.
func mayRead(slave int) bool {
	discipline, err := unix.IoctlGetUint32(slave, unix.TIOCGETD)
	return err == nil && discipline == ordinaryDiscipline
}

// restoreDiscipline ends the line discipline that a program has left on the terminal.
func restoreDiscipline(slave int) error {
	if mayRead(slave) {
		return nil
	}
	return unix.IoctlSetPointerInt(slave, unix.TIOCSETD, ordinaryDiscipline)
}
