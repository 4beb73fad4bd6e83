//go:build !portable

package port

import (
	"context"
	"errors"
	"time"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// modemCheck is how long after a change the lines are read once more. The kernel does not report a
	// change that happens between a read and the next wait.
	modemCheck = 50 * time.Millisecond
	// modemSlow is how often the lines are read while no change is reported. Some drivers accept
	// TIOCMIWAIT, but never return from it (cp210x without its event mode). Once a driver has missed a
	// change in this way, its lines are read every modemPoll.
	modemSlow = time.Second
)

// WatchModem calls changed with the modem lines that are on, first immediately and then after each
// change of CTS, DSR, DCD or RI. It blocks until ctx is done or the port is closed, and then returns
// nil. changed runs on the caller's goroutine, while another thread waits in the kernel (TIOCMIWAIT). If
// the driver does not support that, the lines are polled every 100 ms. After a call of Modem, the next
// read is reported even without a change, because that call may have seen a short pulse. Errors:
// ErrNoModemLines, ErrGone.
func (p *Port) WatchModem(ctx context.Context, changed func(on line.ModemLines)) error {
	on, err := p.readModem()
	if err != nil {
		return ignoreClosed(err)
	}
	changed(on)
	report := func() error { return p.reportModem(&on, changed) }

	edges := make(chan struct{}, 1)
	waiter, err := startInterruptible(func() error {
		err := p.control(func(fd int) error {
			return unix.IoctlSetInt(fd, unix.TIOCMIWAIT, unix.TIOCM_CTS|unix.TIOCM_DSR|unix.TIOCM_CD|unix.TIOCM_RNG)
		})
		if err == nil {
			chans.Signal(edges)
		}
		return err
	})
	if err != nil {
		return p.pollModem(ctx, report)
	}
	defer waiter.stop()

	check := time.NewTimer(modemCheck)
	defer check.Stop()
	// slow is true while the timer check is set to modemSlow. missed is true if such a check found a
	// change that the kernel had not reported. If no report follows within modemCheck, the driver's
	// TIOCMIWAIT does not work.
	slow, missed := false, false
	for {
		before := on
		select {
		case <-edges:
			slow = false
			missed = false
			check.Reset(modemCheck)
		case <-check.C:
			if missed {
				waiter.stop()
				return p.pollModem(ctx, report)
			}
			missed = slow
			slow = true
			check.Reset(modemSlow)
		case <-ctx.Done():
			return nil
		case <-p.closing:
			return nil
		case <-waiter.ended:
			if isGone(waiter.err) || errors.Is(waiter.err, ErrClosed) {
				return ignoreClosed(p.failed("watch", waiter.err))
			}
			return p.pollModem(ctx, report) // ENOTTY, EINVAL: the driver has no such wait
		}

		if err := report(); err != nil {
			return ignoreClosed(err)
		}
		missed = missed && (before^on)&^line.ModemOutputs != 0
		if missed {
			check.Reset(modemCheck)
		}
	}
}
