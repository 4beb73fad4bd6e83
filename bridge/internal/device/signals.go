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
	"github.com/serialspan/serialspan/bridge/internal/port"
	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// signals moves DTR, RTS and break.
type signals struct {
	*core
	settings *settings
	modem    *modem
	running  chan struct{} // held while they are being changed
}

// maxBreak is the longest break that a consumer can ask for.
const maxBreak = profile.MaxRun

// stepsOf translates a control into steps.
func (g *signals) stepsOf(c session.Control) ([]profile.Step, error) {
	switch c.Kind {
	case session.KindModem:
		if c.AtClose {
			c.Mask, c.Bits = uint64(g.outputsAtClose()), 0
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

// outputsAtClose returns the outputs that a program's last close switches off: none with hupcl: off,
// and else those that neither the rule nor the profile sets.
func (g *signals) outputsAtClose() line.ModemLines {
	rule := &g.spec().Rule
	if rule.HUPCL == line.DriveOff || !g.modem.mayExist() {
		return 0
	}
	fixed, _ := outputs(profile.Step{DTR: rule.DTR, RTS: rule.RTS})
	return line.ModemOutputs &^ fixed
}

// outputsAtOpen returns the outputs that a program's open switches on: those that neither a person,
// the rule nor the profile has switched off.
func (g *signals) outputsAtOpen() line.ModemLines {
	if !g.modem.mayExist() {
		return 0
	}
	initial := g.settings.initialPortSpec()
	fixed, on := outputs(profile.Step{DTR: initial.DTR, RTS: initial.RTS})
	return line.ModemOutputs&^fixed | on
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

// run runs steps on the port; only one caller at a time does. inBreak says whether the session that
// asks is in a break, and run updates it. It is nil for a person, whose break ends with the steps.
// Without a port the outputs are kept for its next open, and the error is missing.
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
		if open == nil { // else the port has come, maybe without them
			return noPortErr
		}
	}
	to, ok := open.(signaller)
	if !ok {
		return line.ErrNoSignals
	}
	before := open.Line()
	breaking := inBreak != nil && inBreak.Load() // a break lasts over a change of the outputs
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

// acquire takes running. It gives up when ctx is done, but only if another caller has it.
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

// changesState reports whether the steps change anything. Many programs set DTR and RTS at each
// open, and one that restarts all the time must not prevent the replug.
func (g *signals) changesState(steps []profile.Step) bool {
	now := g.settings.over(g.spec().port())
	return slices.ContainsFunc(steps, func(s profile.Step) bool {
		return s.Baud != 0 || s.Break == line.DriveOn || changesOutputs(now, s)
	})
}

// restore undoes what earlier sessions did to DTR and RTS. Both get the state that they
// have after an open: what a person has set, else what the rule or the profile says,
// else on, as Linux does. Without this, an application with HUPCL would leave both off
// when it closes its PTY, and the next one would find a device that is held in reset or
// does not talk.
//
// The OPEN of the new session may ask for less: see Unopened and Restates in session.Open.
func (g *signals) restore(open session.Open, log *slog.Logger) {
	select {
	case g.running <- struct{}{}:
		defer func() { <-g.running }()
	default:
		return // somebody is setting them right now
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

// changeOf returns the step that gives a port with the outputs of from those of to.
func changeOf(from, to PortSpec) (s profile.Step) {
	if from.DTR != to.DTR {
		s.DTR = cmp.Or(to.DTR, line.DriveOn)
	}
	if from.RTS != to.RTS {
		s.RTS = cmp.Or(to.RTS, line.DriveOn)
	}
	return s
}

// setOutputs sets the outputs of a step that no consumer waits for.
func setOutputs(open slot.Port, s profile.Step, log *slog.Logger) {
	mask, on := outputs(s)
	if to, ok := open.(signaller); ok && mask != 0 {
		if err := to.SetModem(mask, on); err != nil {
			log.Warn("could not reset the modem lines to their initial state", "err", err)
		}
	}
}

// changesOutputs reports whether a step changes DTR or RTS of a port that has them as in now.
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

// wrapPortError wraps errors of package port in those that callers of this package test for.
func wrapPortError(err error) error {
	switch {
	case errors.Is(err, port.ErrNoModemLines):
		return fmt.Errorf("%w: %w", line.ErrNoSignals, err)
	case errors.Is(err, port.ErrGone), errors.Is(err, port.ErrClosed):
		return fmt.Errorf("%w: %w", session.CodeGone, err)
	}
	return err
}
