package pty

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// repairDelay is how long the modes must stay the same before a repair. Apps often wait 20
	// or 50 ms between two changes. The repair must not come at the same moment.
	repairDelay = 37 * time.Millisecond
	// repairPoll is how often Read reads the modes while they need a repair.
	repairPoll = time.Millisecond
	// lineModePoll is how often Read reads the modes in line mode.
	lineModePoll = 50 * time.Millisecond
)

// isLineMode reports whether the app wants the kernel to edit, echo or map its input. EXTPROC
// would turn that off.
func isLineMode(t *unix.Termios) bool {
	return t.Lflag&(unix.ICANON|unix.ECHO) != 0 || t.Iflag&(unix.ICRNL|unix.INLCR|unix.IGNCR) != 0
}

// repaired returns t with the modes that the package relies on.
//
// With EXTPROC, VSTOP must equal VSTART. With IXON the kernel searches input that waits for a slow
// reader for the stop character, even with EXTPROC, and then stops the app's output
// (n_tty_lookahead_flow_ctrl, since Linux 6.0). It compares with the start character first, so
// with the same character for both it never stops.
func repaired(t unix.Termios) unix.Termios {
	if isLineMode(&t) {
		t.Lflag &^= unix.EXTPROC
		return t
	}
	t.Lflag |= unix.EXTPROC
	t.Cc[unix.VSTOP] = t.Cc[unix.VSTART]
	return t
}

func needsRepair(t *unix.Termios) bool { return repaired(*t) != *t }

// repairChangesInput reports whether the app gets other input if these modes are repaired.
func repairChangesInput(t *unix.Termios) bool {
	return isLineMode(t) || t.Lflag&unix.ISIG != 0 || t.Iflag&(unix.IXON|unix.PARMRK) != 0
}

// repairIf repairs the modes if they need it and condition returns true. The kernel reports a
// repair like any other change. condition must be quick: if an app changes the modes while it
// runs, the repair overwrites that change.
func (p *PTY) repairIf(fd int, condition func(*unix.Termios) bool) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil || !needsRepair(t) || !condition(t) {
		return err
	}
	*t = repaired(*t)
	p.skipNextReport.Store(true)
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}
