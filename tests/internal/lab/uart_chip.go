package lab

import (
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// RoundBy simulates a chip that supports only some baud rates. round maps a requested rate to the actual one.
func (u *UART) RoundBy(round func(baud uint32) uint32) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.round = round
}

// SetInputs sets the active modem inputs, as TIOCM bits.
func (u *UART) SetInputs(inputs int) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.modem = u.modem&(unix.TIOCM_DTR|unix.TIOCM_RTS) | inputs
}

// State returns the current line settings, and whether the UART is sending a break.
func (u *UART) State() (inForce line.Settings, isBreaking bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.lineLocked(), u.breaking
}

// NoteClosed tells the UART that the agent has exited. As on Linux, the outputs drop if HUPCL is set, and the next
// open raises them again.
func (u *UART) NoteClosed() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.receiveLocked()
	if u.opened && u.termiosLocked().Cflag&unix.HUPCL != 0 {
		u.driveLocked(0)
	}
	u.opened = false
}

// Unplug hangs up the port permanently.
func (u *UART) Unplug() { _ = u.tty.master.Close() }
