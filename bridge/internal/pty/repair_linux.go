package pty

import (
	"errors"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/mesh/rawio"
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

// readChecked is one step of Read that does not rely on the kernel's reports. It waits for the
// master, then looks at the settings, and only then reads. So it finds each change that an app
// made before it wrote the bytes. It may return nothing.
func (p *PTY) readChecked(b []byte) (int, Event, error) {
	ready, err := p.awaitReadable()
	if err != nil {
		return 0, Event{}, err
	}
	if ready&unix.POLLPRI == 0 { // otherwise the read below gives a report, which comes first
		if event, err := p.report(unix.TIOCPKT_IOCTL); err != nil || len(p.heldEvents) > 0 {
			return 0, event, err
		}
	}
	n := 0
	err = p.control(func(fd int) (err error) {
		if time.Since(p.modesSince) >= repairDelay {
			err = repairIf(fd, func(t *unix.Termios) bool { return *t == p.modes })
		}
		if err == nil && ready != 0 {
			n, err = rawio.Read(uintptr(fd), b)
		}
		return err
	})
	if err == unix.EAGAIN {
		return 0, Event{}, nil
	}
	return p.interpret(b, n, err)
}

// awaitReadable waits until the master has something to read, and returns the result of poll(2).
// While the modes need a repair, it returns 0 after modesPoll.
func (p *PTY) awaitReadable() (ready int16, err error) {
	if p.unrepaired.Load() {
		p.setReadDeadline(time.Now().Add(modesPoll))
		defer p.setReadDeadline(time.Time{})
	}
	ended := p.master.Read(func(fd uintptr) bool {
		ready, err = poll(int(fd))
		return ready != 0 || err != nil
	})
	switch {
	case errors.Is(ended, os.ErrDeadlineExceeded):
		return 0, p.watch.reason() // nil, unless Interrupt or Close was called
	case ended != nil:
		return 0, ErrClosed
	}
	return ready, err
}

// setReadDeadline sets the master's deadline, but never undoes an Interrupt.
func (p *PTY) setReadDeadline(t time.Time) {
	_ = p.master.SetReadDeadline(t) // fails only if closed, and then Read ends too
	if p.watch.reason() != nil {
		_ = p.master.SetReadDeadline(time.Unix(1, 0)) // in the past
	}
}

// writeMaster is one write that does not block. If the kernel would alter the bytes, the repair
// cannot wait.
func (p *PTY) writeMaster(fd uintptr, b []byte) (int, error) {
	if p.unrepaired.Load() {
		if err := repairIf(int(fd), altersInput); err != nil {
			return 0, err
		}
	}
	return rawio.Write(fd, b)
}
