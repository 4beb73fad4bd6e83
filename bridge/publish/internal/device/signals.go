package device

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/chans"
	"github.com/serialspan/serialspan/bridge/internal/kernel/port"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// signals controls the port's DTR, RTS and break.
type signals struct {
	*core
	settings *settings
	modem    *modem
	running  chan struct{} // lock that is held while the signals are being changed
	keyed    keyedOutputs
}

// maxBreak is the longest break that a consumer can ask for.
const maxBreak = profile.MaxRun

// stepsOf translates a control into steps.
func (g *signals) stepsOf(c session.Control) ([]profile.Step, error) {
	switch c.Kind {
	case session.KindModem:
		if c.AtClose {
			c.Mask, c.Bits = uint64(g.outputsAtClose()|g.outputsKeptOff()&g.actual()), 0
		} else if c.AtOpen {
			on := uint64(g.outputsAtOpen())
			c.Mask, c.Bits = on, on
		}
		var s profile.Step
		s.DTR = drive(c, line.DTR)
		s.RTS = drive(c, line.RTS)
		return []profile.Step{s}, nil

	case session.KindBreak:
		if c.Millis == 0 && c.Bits != 0 {
			return []profile.Step{{Break: line.DriveOn}}, nil
		}
		if c.Millis == 0 {
			return []profile.Step{{Break: line.DriveOff}}, nil
		}
		length := min(time.Duration(min(c.Millis, uint64(maxBreak.Milliseconds())))*time.Millisecond, maxBreak)
		return []profile.Step{{Break: line.DriveOn, Wait: length}, {Break: line.DriveOff}}, nil

	case session.KindReset:
		return g.spec().recipe(c.Text)
	}
	return nil, nil
}

// outputsAtClose returns the outputs that a program's last close switches off. These are the outputs that neither
// the rule nor the profile sets. With "hupcl: off" there are none.
func (g *signals) outputsAtClose() line.ModemLines {
	rule := &g.spec().Rule
	if rule.HUPCL == line.DriveOff || !g.modem.mayExist() {
		return 0
	}
	fixed, _ := outputs(profile.Step{DTR: rule.DTR, RTS: rule.RTS})
	return line.ModemOutputs &^ fixed
}

// outputsAtOpen returns the outputs that a program's open switches on. These are all outputs except those that a
// user, the rule or the profile has switched off.
func (g *signals) outputsAtOpen() line.ModemLines {
	if !g.modem.mayExist() {
		return 0
	}
	initial := g.settings.initialPortSpec()
	fixed, on := outputs(profile.Step{DTR: initial.DTR, RTS: initial.RTS})
	return line.ModemOutputs&^fixed | on
}

// actual returns the outputs that are on at the port, or will be at its next open.
func (g *signals) actual() line.ModemLines {
	now := g.settings.over(g.spec().port())
	set, on := outputs(profile.Step{DTR: now.DTR, RTS: now.RTS})
	return line.ModemOutputs&^set | on
}

func drive(c session.Control, output line.ModemLines) line.Drive {
	switch {
	case c.Mask&uint64(output) == 0:
		return line.DriveUnchanged
	case c.Bits&uint64(output) != 0:
		return line.DriveOn
	}
	return line.DriveOff
}

// run carries out steps on the port, for one caller at a time. inBreak holds the break state of the calling
// session, and run updates it. inBreak is nil for a user's manual steps, whose break ends after the last step. If
// there is no port, run keeps the outputs for the next open and returns noPortErr.
func (g *signals) run(ctx context.Context, steps []profile.Step, inBreak *atomic.Bool, noPortErr error) error {
	if !g.acquire(ctx) {
		return ctx.Err()
	}
	defer func() { <-g.running }()

	if g.changesState(steps) {
		g.silence.disturb()
	}

	open := g.slot.Current()
	if open == nil {
		g.settings.keepOutputs(steps, inBreak == nil)
		open = g.slot.Current()
		if open == nil { // a port that has just been opened may lack these outputs, so set them below
			return noPortErr
		}
	}
	to, ok := open.(signaller)
	if !ok {
		return line.ErrNoSignals
	}

	before := open.Line()
	breaking := inBreak != nil && inBreak.Load() // a break continues across a change of the outputs
	baudChanged := false
	var err error
	for _, s := range steps {
		breaking = (breaking && s.Break == line.DriveUnchanged) || s.Break == line.DriveOn
		baudChanged = baudChanged || s.Baud != 0
		err = runStep(ctx, open, to, s)
		if err != nil {
			break
		}
	}

	if inBreak != nil && err == nil {
		inBreak.Store(breaking)
	} else if breaking {
		err = errors.Join(err, to.SetBreak(line.DriveOff))
	}
	if baudChanged {
		err = errors.Join(err, open.SetLine(before))
	}

	err = wrapPortError(err)
	if err == nil || errors.Is(err, session.CodeGone) {
		g.settings.keepOutputs(steps, inBreak == nil)
	}
	if err == nil {
		g.modem.noteOutputs(steps)
	}
	g.modem.requestRead()
	return err
}

// acquire locks running, and reports whether it succeeded. If the lock is free, it succeeds even if ctx is done.
func (g *signals) acquire(ctx context.Context) bool {
	select {
	case g.running <- struct{}{}:
		return true
	default:
	}
	select {
	case g.running <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func runStep(ctx context.Context, open slot.Port, to signaller, s profile.Step) error {
	if s.Baud != 0 {
		settings := open.Line()
		settings.Baud = s.Baud
		if err := open.SetLine(settings); err != nil {
			return err
		}
	}

	mask, on := outputs(s)
	if mask != 0 {
		if err := to.SetModem(mask, on); err != nil {
			return err
		}
	}

	if s.Break != line.DriveUnchanged {
		if err := to.SetBreak(s.Break); err != nil {
			return err
		}
	}

	if s.Wait != 0 && !chans.Sleep(ctx, s.Wait) {
		return ctx.Err()
	}
	return nil
}

// changesState reports whether the steps set a baud rate, start a break or change an output. Many programs set DTR
// and RTS at each open, and a program that keeps restarting must not prevent a replug.
func (g *signals) changesState(steps []profile.Step) bool {
	now := g.settings.over(g.spec().port())
	return slices.ContainsFunc(steps, func(s profile.Step) bool {
		return s.Baud != 0 || s.Break == line.DriveOn || changesOutputs(now, s)
	})
}

// restore undoes the changes that earlier sessions made to DTR and RTS. Each output gets the state that it has
// after an open: the state that a user has set, or else that of the rule or the profile, or else on, as in Linux.
// Without this, a program with HUPCL would leave both off when it closes its PTY. The next program would then find
// a device that is held in reset or does not send.
//
// The new session's OPEN can limit these changes: see Unopened and Restates in session.Open.
func (g *signals) restore(open session.Open, log *slog.Logger) {
	g.keyed.take() // the outputs now belong to this session
	select {
	case g.running <- struct{}{}:
		defer func() { <-g.running }()
	default:
		return // another caller is changing the outputs right now
	}
	before, after := g.settings.beginOutputs(open, g.outputsAtClose())
	s, port := changeOf(before, after), g.slot.Current()
	if port == nil || s == (profile.Step{}) {
		return
	}
	if changesOutputs(before, s) {
		g.silence.disturb()
	}
	setOutputs(port, s, log)
	g.modem.requestRead()
}

// changeOf returns the step that changes a port's outputs from their state in from to their state in to.
func changeOf(from, to PortSpec) (s profile.Step) {
	if from.DTR != to.DTR {
		s.DTR = cmp.Or(to.DTR, line.DriveOn)
	}
	if from.RTS != to.RTS {
		s.RTS = cmp.Or(to.RTS, line.DriveOn)
	}
	return s
}

// setOutputs sets the outputs of a step. It only logs a failure, because no consumer is waiting for the result.
func setOutputs(open slot.Port, s profile.Step, log *slog.Logger) {
	mask, on := outputs(s)
	if to, ok := open.(signaller); ok && mask != 0 {
		if err := to.SetModem(mask, on); err != nil {
			log.Warn("could not reset the modem lines to their initial state", "err", err)
		}
	}
}

// changesOutputs reports whether step s would change DTR or RTS from their state in now.
func changesOutputs(now PortSpec, s profile.Step) bool {
	changes := func(is, to line.Drive) bool {
		return to != line.DriveUnchanged && (is == line.DriveOff) != (to == line.DriveOff)
	}
	return changes(now.DTR, s.DTR) || changes(now.RTS, s.RTS)
}

func outputs(s profile.Step) (mask, on line.ModemLines) {
	for _, o := range [...]struct {
		drive line.Drive
		line  line.ModemLines
	}{{s.DTR, line.DTR}, {s.RTS, line.RTS}} {
		if o.drive != line.DriveUnchanged {
			mask |= o.line
		}
		if o.drive == line.DriveOn {
			on |= o.line
		}
	}
	return mask, on
}

// wrapPortError wraps errors from package port in the errors that this package's callers test for.
func wrapPortError(err error) error {
	switch {
	case errors.Is(err, port.ErrNoModemLines):
		return fmt.Errorf("%w: %w", line.ErrNoSignals, err)
	case errors.Is(err, port.ErrGone), errors.Is(err, port.ErrClosed):
		return fmt.Errorf("%w: %w", session.CodeGone, err)
	}
	return err
}
