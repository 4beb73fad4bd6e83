package use

import (
	"context"
	"errors"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// Event is a report from the owner about the UART. It is passed to Options.OnEvent.
type Event = uart.Event

// Lines sends a program's controls for the UART, such as line settings, DTR, RTS and breaks, in order with its bytes. It
// remembers the settings for the next session, and what the owner has reported. It is safe for concurrent use.
type Lines struct {
	use   *Use
	state *uart.State // Use.mu guards it, because it changes together with the link
}

// Status returns the UART settings that the program has requested, and the state that the owner has reported. The
// result stays valid after the use has ended.
func (ls *Lines) Status() uart.Status {
	ls.use.mu.Lock()
	defer ls.use.mu.Unlock()
	return ls.state.Status()
}

// Port returns the line settings in force and the device's capabilities, as the owner
// reported them.
func (ls *Lines) Port() (line.Settings, []string) {
	s := ls.Status()
	return s.Line, s.Capabilities
}

// Control sends c, in order after everything sent before it. It blocks until the session has room for c, but does
// not wait for the owner. A refusal is reported as an Event. On a Modbus bus, only the device's rule sets the modem
// lines, so controls for them are not sent.
func (ls *Lines) Control(c session.Control) { ls.ControlStamped(c, ls.use.Clock.Now()) }

// ControlStamped is like Control, for a control that may have waited. If it is a signal, its age counts from written.
func (ls *Lines) ControlStamped(c session.Control, written age.Stamp) {
	ls.begin(context.Background(), c, written, false)
}

// DoStamped is like Do; see ControlStamped.
func (ls *Lines) DoStamped(ctx context.Context, c session.Control, written age.Stamp) error {
	return ls.begin(ctx, c, written, true).Wait(ctx)
}

// SetLine sends a control that changes the line settings. See Control.
func (ls *Lines) SetLine(s line.Settings) { ls.Control(uart.SetLine(s)) }

// Drive sends a control for the modem outputs in mask. Those that are also in on are switched on, and the others
// off. See Control.
func (ls *Lines) Drive(mask, on line.ModemLines) { ls.Control(uart.Drive(mask, on)) }

// Do sends c and waits until the owner has carried it out. See Call.Wait for the errors.
func (ls *Lines) Do(ctx context.Context, c session.Control) error { return ls.Begin(ctx, c).Wait(ctx) }

// Begin is the first half of Do, for a caller that sends under a lock and waits without it. It blocks
// until the session has room for c, or ctx is done.
func (ls *Lines) Begin(ctx context.Context, c session.Control) Call {
	return ls.begin(ctx, c, ls.use.Clock.Now(), true)
}

// begin queues c in the session, waiting for room if necessary. isAwaited is true if the caller will wait for the
// owner's response.
func (ls *Lines) begin(ctx context.Context, c session.Control, written age.Stamp, isAwaited bool) Call {
	u := ls.use
	if written.IsZero() {
		written = u.Clock.Now()
	}

	u.follower.Release()
	for closed := (*link.Consumer)(nil); ; {
		if _, err := u.linkAfter(closed); err != nil {
			return Call{err: err}
		}

		call := ls.place(c, written, isAwaited)
		if call.err == errNoRoom {
			call.err = call.link.AwaitRoom(ctx, c.Kind)
			if call.err == nil {
				continue
			}
		}
		if errors.Is(call.err, link.ErrClosed) {
			closed = call.link
			continue
		}

		if call.request != nil {
			call.link.Flush()
		}
		return call
	}
}

var errNoRoom = errors.New("the session has no room for a control")

// place queues c in the link and records it in the UART state. It does both under one lock, because the owner's
// response may arrive immediately.
func (ls *Lines) place(c session.Control, written age.Stamp, isAwaited bool) Call {
	u := ls.use
	u.mu.Lock()
	defer u.mu.Unlock()

	call := Call{use: u, link: u.link, written: written}
	u.sendPendingControlsLocked()
	c, call.err = ls.state.Prepare(c)
	if c.Kind == 0 {
		return call
	}
	if u.longWait.isActive {
		call.err = ls.deferLocked(c)
		return call
	}

	// A session has room for only a few controls. In an outage it would fill up if a program sets the same line
	// settings repeatedly, or switches RTS for each Modbus request.
	_, acked := u.link.Offsets()
	if _, connected := u.link.View(); !isAwaited && !connected && ls.state.HasPending(c, acked) {
		return call
	}
	if !isAwaited && c.Kind == session.KindModem && u.IsModbus() {
		ls.state.Sent(c, 0, acked)
		return call
	}

	if isAwaited {
		c = ls.state.Awaited(c)
	}
	end, err := u.link.PlaceStamped(c, written)
	call.err = err
	if end != 0 {
		call.request = ls.state.Sent(c, end, acked)
	} else if err == nil {
		call.err = errNoRoom
	}
	return call
}

// deferLocked handles a control during a long wait. Settings take effect with the next session. An action, such as a
// timed break, fails. Use.mu is held.
func (ls *Lines) deferLocked(c session.Control) error {
	if !uart.IsLasting(c) {
		return session.CodeGone
	}
	ls.state.Defer(c)
	return nil
}

// restateLocked sends the program's settings that the session does not have yet. Use.mu is held.
func (ls *Lines) restateLocked() {
	u := ls.use
	for ls.state.IsDue() {
		end, _ := u.link.PlaceStamped(ls.state.Due(), u.Clock.Now())
		if end == 0 {
			return // the next call tries again
		}
		ls.state.Restated(end)
		u.link.FlushSoon()
	}
}

// Call is a control that Begin has sent. The zero value is a call that has succeeded.
type Call struct {
	use     *Use
	link    *link.Consumer
	request *uart.Request // nil if nothing was sent
	written age.Stamp
	err     error
}

// Wait blocks until the owner has carried the control out. Controls that set a state (line settings, modem outputs,
// or the start or end of a break) succeed even if the device is unavailable. If the session is lost, they are sent
// again in the next one. With HangupNever, Wait returns when the hold time expires.
//
// Wait can return these errors:
//
//	an error that wraps uart.ErrRefused or line.ErrNoSignals
//	uart.ErrExpired, for a signal that has exceeded the device's age limit
//	session.CodeGone, for a timed break or a reset while the device is unavailable
//	link.ErrClosed, if the use has ended, or the session is lost and the control sets no state
//	the error of ctx
func (c Call) Wait(ctx context.Context) error {
	if c.request == nil {
		return c.err
	}

	u := c.use
	err := c.link.AwaitAcknowledged(ctx, c.request.End)
	isRestated := errors.Is(err, link.ErrClosed) && uart.IsLasting(c.request.Control)
	for l := c.link; isRestated && errors.Is(err, link.ErrClosed); {
		if l, err = u.linkAfter(l); err != nil {
			return err
		}
		if c.isWithdrawn() {
			return c.repeat(ctx)
		}
		if u.longWait.isOn() {
			return nil // otherwise the program would send its next command after an outage of any length
		}
		err = l.Ask(ctx, session.Control{Kind: session.KindMark})
	}
	if err != nil {
		return err
	}

	u.mu.Lock()
	defer u.mu.Unlock()
	if isRestated && c.request.Err == nil {
		return u.Lines.state.Problem(c.request.Control)
	}
	return c.request.Err
}

func (c Call) isWithdrawn() bool {
	c.use.mu.Lock()
	defer c.use.mu.Unlock()
	return c.request.IsWithdrawn
}

// repeat sends a withdrawn control in the next session, with its original age.
func (c Call) repeat(ctx context.Context) error {
	u := c.use
	if limit, _ := u.StaleLimit(); u.longWait.isOn() && c.written.UnexcusedAge() > limit {
		u.Report(incident.SignalsDropped())
		return uart.ErrExpired
	}
	return u.Lines.DoStamped(ctx, c.request.Control, c.written)
}

// LowerOutputs switches DTR and RTS off, as the last close of a tty with HUPCL does.
func (ls *Lines) LowerOutputs() {
	ls.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), AtClose: true})
}

// LowerOutputsAtClose calls LowerOutputs if the device has session.CapabilityHUPCL. Call it before Use.Finish, and only
// if the program itself has closed the port. A short-lived program may close before the owner has responded to OPEN.
// LowerOutputsAtClose then waits for that response, until ctx is done or the use ends.
func (ls *Lines) LowerOutputsAtClose(ctx context.Context) {
	u := ls.use
	u.NoteClosed() // now, so that the wait below does not count as time that the program waited
	u.Exit.await(ctx, func() bool { return !ls.awaitsAcceptLocked() })

	u.mu.Lock()
	lowers := u.hasSession && slices.Contains(ls.state.Status().Capabilities, session.CapabilityHUPCL)
	u.mu.Unlock()
	if lowers {
		ls.LowerOutputs()
	}
}

// awaitsAcceptLocked reports whether the program is about to reach the device, in a session for which no ACCEPT has
// reported the capabilities yet. Use.mu is held.
func (ls *Lines) awaitsAcceptLocked() bool {
	u := ls.use
	if u.assist != nil { // Finish gives up early with an assist, and a radio does not need this wait
		return false
	}
	if u.hasSession {
		return !ls.state.Status().IsAnswered // the previous process began the session
	}
	sent, _ := u.link.Offsets()
	isOpeningFirstSession := !u.hadSession && u.attempts > 0 && u.failure == nil
	return sent > 0 || isOpeningFirstSession
}

// hasOutputOff reports whether the program keeps DTR or RTS off.
func (l *Lines) hasOutputOff() bool {
	l.use.mu.Lock()
	defer l.use.mu.Unlock()
	return l.state.HasOutputOff()
}
