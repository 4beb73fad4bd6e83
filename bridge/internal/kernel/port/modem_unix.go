//go:build unix

package port

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/line"
)

// SetModem sets the outputs in the mask (DTR, RTS) to their state in on. Both change at
// the same moment; the package comment says why. Errors: ErrNoModemLines, ErrGone,
// ErrClosed.
func (p *Port) SetModem(mask, on line.ModemLines) error {
	p.setMu.Lock()
	defer p.setMu.Unlock()
	return p.modem(func(fd int) error {
		return setOutputs(
			func() (int, error) { return unix.IoctlGetInt(fd, unix.TIOCMGET) },
			func(bits int) error { return unix.IoctlSetPointerInt(fd, unix.TIOCMSET, bits) },
			mask, on,
		)
	})
}

// setOutputs changes the outputs in the mask with a single call of set. It preserves the other bits that
// get returns (OUT1, OUT2, LOOP).
func setOutputs(get func() (int, error), set func(bits int) error, mask, on line.ModemLines) error {
	bits, err := get()
	if err != nil {
		return err
	}
	return set(withOutputs(bits, mask, on))
}

// Modem returns the modem lines that are on. Errors: ErrNoModemLines, ErrGone,
// ErrClosed.
func (p *Port) Modem() (line.ModemLines, error) {
	defer p.modemRead.Store(true)
	return p.readModem()
}

func (p *Port) readModem() (line.ModemLines, error) {
	var on line.ModemLines
	err := p.modem(func(fd int) error {
		bits, err := unix.IoctlGetInt(fd, unix.TIOCMGET)
		on = linesOf(bits)
		return err
	})
	if err != nil {
		return 0, err
	}
	return on, nil
}

// withOutputs returns the kernel's bits with the outputs in the mask changed.
func withOutputs(bits int, mask, on line.ModemLines) int {
	mask &= line.ModemOutputs
	for _, m := range modemBits {
		switch {
		case mask&on&m.line != 0:
			bits |= m.bit
		case mask&m.line != 0:
			bits &^= m.bit
		}
	}
	return bits
}

func linesOf(bits int) line.ModemLines {
	var on line.ModemLines
	for _, m := range modemBits {
		if bits&m.bit != 0 {
			on |= m.line
		}
	}
	return on
}

var modemBits = [...]struct {
	line line.ModemLines
	bit  int
}{
	{line.DTR, unix.TIOCM_DTR}, {line.RTS, unix.TIOCM_RTS}, {line.CTS, unix.TIOCM_CTS},
	{line.DSR, unix.TIOCM_DSR}, {line.DCD, unix.TIOCM_CD}, {line.RI, unix.TIOCM_RI},
}

func (p *Port) modem(f func(fd int) error) error {
	err := p.control(f)
	switch {
	case err == nil:
		return nil
	case errors.Is(err, unix.ENOTTY) || errors.Is(err, unix.EINVAL):
		return fmt.Errorf("modem lines of port %q: %w", p.path, ErrNoModemLines)
	}
	return p.failed("modem lines of", err)
}

// modemPoll is how often the lines are read if the driver has no working TIOCMIWAIT.
const modemPoll = 100 * time.Millisecond

// reportModem reads the modem lines into on. It calls changed if they differ from the previous value, or
// if Modem was called since the previous read.
func (p *Port) reportModem(on *line.ModemLines, changed func(on line.ModemLines)) error {
	wasRead := p.modemRead.Swap(false)
	now, err := p.readModem()
	if err == nil && (now != *on || wasRead) {
		*on = now
		changed(now)
	}
	return err
}

func (p *Port) pollModem(ctx context.Context, report func() error) error {
	ticker := time.NewTicker(modemPoll)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		case <-p.closing:
			return nil
		}
		if err := report(); err != nil {
			return ignoreClosed(err)
		}
	}
}
