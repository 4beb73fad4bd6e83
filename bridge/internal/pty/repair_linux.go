package pty

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// repairDelay is how long the modes must stay the same before a repair. Apps often wait 20
	// or 50 ms between two changes. The repair must not come at the same moment.
	repairDelay = 37 * time.Millisecond
	// modesPoll is how often Read reads the modes while they need a repair.
	modesPoll = time.Millisecond
)

// needsRepair reports whether an app has undone a mode that the package relies on.
//
// VSTOP must equal VSTART. With IXON the kernel searches input that waits for a slow reader for
// the stop character, even with EXTPROC, and then stops the app's output
// (n_tty_lookahead_flow_ctrl, since Linux 6.0). It compares with the start character first, so
// with the same character for both it never stops.
func needsRepair(t *unix.Termios) bool {
	return t.Lflag&unix.EXTPROC == 0 || t.Cc[unix.VSTOP] != t.Cc[unix.VSTART]
}

// altersInput reports whether the kernel changes, drops or echoes the app's input with these
// modes, if they are not repaired.
func altersInput(t *unix.Termios) bool {
	return t.Lflag&(unix.ICANON|unix.ECHO|unix.ISIG) != 0 ||
		t.Iflag&(unix.IXON|unix.ICRNL|unix.INLCR|unix.IGNCR|unix.PARMRK) != 0
}

// repairIf repairs the modes if they need it and condition returns true. The kernel reports a
// repair like any other change. condition must be quick: if an app changes the modes while it
// runs, the repair overwrites that change.
func (p *PTY) repairIf(fd int, condition func(*unix.Termios) bool) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil || !needsRepair(t) || !condition(t) {
		return err
	}
	t.Lflag |= unix.EXTPROC
	t.Cc[unix.VSTOP] = t.Cc[unix.VSTART]
	p.explained.Store(true)
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}

// noteModes starts repairDelay again if the modes have changed. It also sets p.unrepaired.
func (p *PTY) noteModes(t *unix.Termios) {
	if *t != p.modes {
		p.modes, p.modesSince = *t, time.Now()
	}
	p.unrepaired.Store(needsRepair(t))
}
