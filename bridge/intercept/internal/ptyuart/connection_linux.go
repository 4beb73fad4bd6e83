package ptyuart

import (
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// modemTimeout is how long connect waits for the first state of the modem lines.
const modemTimeout = 2 * time.Second

// connection wraps one Use of the device. It lasts until the device is lost, no matter how often
// programs open and close the PTY.
type connection struct {
	note  func(error)
	use   *use.Use
	input input
	sink  sink
	ctx   context.Context // done when the Use has ended; its cause gives the reason

	needsHangups atomic.Bool // the device is a radio, a printer or a board, whose programs must notice an outage

	reportMu sync.Mutex
	changed  chan struct{} // closed and replaced when the owner reports the modem lines
	changes  uart.Changes  // the change counters in the last report
}

// connect opens the device, with DTR and RTS off. ctx applies only to this call. carrierDropped is
// called on the Use's goroutine, which runs in workers.
func connect(ctx context.Context, config Config, memory *use.Memory, workers *sync.WaitGroup, carrierDropped func()) (*connection, error) {
	c := &connection{note: config.Note, changed: make(chan struct{})}
	config.Options.Unopened = true
	config.Options.IsUnhurried = true
	if config.Options.Hangup == use.HangupNever {
		config.Options.FailFast = true // otherwise Await could return without a session
	}
	config.Options.OnEvent = func(e use.Event) {
		if e.Kind == uart.ModemReported && c.noteModem(e.Status) {
			carrierDropped()
		}
	}

	uses, leave := config.Uses()
	opened := uses.Opened
	uses.Opened = func(query string, target use.Target) {
		c.needsHangups.Store(kinds.Of(target.Kind).HasKnownPrograms)
		opened(query, target)
	}

	c.sink = sink{&c.input, c.note, new(losses)}
	c.use = use.New(&uses, slog.New(slog.DiscardHandler), c.sink, memory, config.Options)
	c.input.use = c.use

	var ended context.CancelCauseFunc
	c.ctx, ended = context.WithCancelCause(context.WithoutCancel(ctx))
	c.use.Start(context.WithoutCancel(ctx), workers, func(err error) {
		leave()
		ended(err)
	})

	stop := context.AfterFunc(ctx, func() { c.use.Cancel(context.Cause(ctx)) })
	err := c.use.Await()
	if err == nil {
		c.awaitModem()
	}
	if !stop() || err != nil {
		c.use.Wait()
		return nil, context.Cause(c.ctx)
	}
	return c, nil
}

// awaitModem waits for the owner's first report of the modem lines, so that a program never reads
// guessed values.
func (c *connection) awaitModem() {
	timeout := time.NewTimer(modemTimeout)
	defer timeout.Stop()
	for changed := c.nextChange(); c.hasSignals() && c.use.Lines.Status().Known == 0; changed = c.nextChange() {
		select {
		case <-changed:
		case <-timeout.C:
			return
		case <-c.ctx.Done():
			return
		}
	}
}

// end ends the Use without waiting for its bytes to be delivered.
func (c *connection) end() {
	c.use.Cancel(use.ErrLocalClosed)
	c.use.Wait()
}

// hasSignals reports whether the device has modem lines and can send a break.
func (c *connection) hasSignals() bool { return c.use.Lines.Status().HasSignals }

func (c *connection) isModbus() bool {
	return slices.Contains(c.use.Lines.Status().Capabilities, session.CapabilityModbus)
}

// noteModem wakes all goroutines that are waiting for a report of the modem lines. It reports whether
// the carrier (DCD) has dropped.
func (c *connection) noteModem(now uart.Status) (hasDropped bool) {
	c.reportMu.Lock()
	defer c.reportMu.Unlock()
	close(c.changed)
	hasDropped = now.Changes.DCD != c.changes.DCD && !now.Reported.Has(line.DCD)
	c.changed = make(chan struct{})
	c.changes = now.Changes
	return hasDropped
}

// nextChange returns a channel that is closed at the next report of the modem lines.
func (c *connection) nextChange() <-chan struct{} {
	c.reportMu.Lock()
	defer c.reportMu.Unlock()
	return c.changed
}
