package pty

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// repairDelay is how long the modes must be unchanged before a repair. Programs often wait 20 or 50
	// ms between two changes, and this value keeps the repair from coinciding with the second one.
	repairDelay = 37 * time.Millisecond
	// repairPoll is how often Read reads the modes while they need a repair.
	repairPoll = time.Millisecond
	// lineModePoll is how often Read reads the modes in line mode.
	lineModePoll = 50 * time.Millisecond
)

// isLineMode reports whether the program wants the kernel to edit, echo or map its input, or to turn keys into
// signals. EXTPROC would turn that off. isControlling is the result of isControllingTerminal.
func isLineMode(t *unix.Termios, isControlling bool) bool {
	wantsSignals := t.Lflag&unix.ISIG != 0 && isControlling
	return wantsSignals || t.Lflag&(unix.ICANON|unix.ECHO) != 0 || t.Iflag&(unix.ICRNL|unix.INLCR|unix.IGNCR) != 0
}

// isControllingTerminal reports whether a session has the terminal as its controlling terminal. Otherwise ISIG could
// signal nobody, and would only swallow bytes such as the 0x03 of a Modbus read. It asks the kernel only if t has ISIG.
func isControllingTerminal(master int, t *unix.Termios) bool {
	if t.Lflag&unix.ISIG == 0 {
		return false
	}
	_, err := unix.IoctlGetUint32(master, unix.TIOCGSID)
	return err == nil
}

// repaired returns t with the modes that the package relies on.
//
// With EXTPROC, VSTOP must equal VSTART. If IXON is set, the kernel scans input that is waiting for a
// slow reader for the stop character, even with EXTPROC. When it finds one, it stops the program's
// output (n_tty_lookahead_flow_ctrl, since Linux 6.0). The kernel checks for the start character first,
// so it never stops the output if the two are the same.
func repaired(t unix.Termios, isControlling bool) unix.Termios {
	if isLineMode(&t, isControlling) {
		t.Lflag &^= unix.EXTPROC
		return t
	}
	t.Lflag |= unix.EXTPROC
	t.Cc[unix.VSTOP] = t.Cc[unix.VSTART]
	return t
}

func needsRepair(t *unix.Termios, isControlling bool) bool { return repaired(*t, isControlling) != *t }

// repairChangesInput reports whether repairing these modes would change the input that the program receives.
func repairChangesInput(t *unix.Termios) bool {
	return isLineMode(t, false) || t.Lflag&unix.ISIG != 0 || t.Iflag&(unix.IXON|unix.PARMRK) != 0
}

// repairIf repairs the modes if they need it and condition returns true. The kernel reports a repair
// like any other change. condition must be quick: if a program changes the modes while it runs, the
// repair overwrites that change.
func (p *PTY) repairIf(fd int, condition func(*unix.Termios) bool) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil {
		return err
	}
	isControlling := isControllingTerminal(fd, t)
	if !needsRepair(t, isControlling) || !condition(t) {
		return nil
	}

	*t = repaired(*t, isControlling)
	p.skipNextReport.Store(true)
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}
