package pty

import (
	"time"

	"golang.org/x/sys/unix"
)

const (
	// repairDelay is how long the modes must stay the same before a repair. It is no round
	// number, because apps wait for round times between two changes.
	repairDelay = 37 * time.Millisecond
	// modesPoll is how often Read looks at the modes until then.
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

// altersInput reports whether the kernel would change, drop or echo bytes for the app until the
// repair.
func altersInput(t *unix.Termios) bool {
	return t.Lflag&(unix.ICANON|unix.ECHO|unix.ISIG) != 0 ||
		t.Iflag&(unix.IXON|unix.ICRNL|unix.INLCR|unix.IGNCR|unix.PARMRK) != 0
}

// repairIf repairs the modes if they need it and due returns true. The kernel reports a repair like
// any other change. A change by an app between the two system calls is lost, so due must be quick.
func repairIf(fd int, due func(*unix.Termios) bool) error {
	t, err := unix.IoctlGetTermios(fd, unix.TCGETS2)
	if err != nil || !needsRepair(t) || !due(t) {
		return err
	}
	t.Lflag |= unix.EXTPROC
	t.Cc[unix.VSTOP] = t.Cc[unix.VSTART]
	return unix.IoctlSetTermios(fd, unix.TCSETS2, t)
}

// noteModes notes the modes that Read has found. Each change postpones the repair.
func (p *PTY) noteModes(t *unix.Termios) {
	if *t != p.modes {
		p.modes, p.modesSince = *t, time.Now()
	}
	p.unrepaired.Store(needsRepair(t))
}
