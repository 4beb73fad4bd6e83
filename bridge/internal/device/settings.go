package device

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
)

// settings keeps what sessions and people have set beyond the rule: line settings, DTR and RTS. It
// applies the line settings, and gives each newly opened port all of it.
type settings struct {
	*core
	drainedAt atomic.Int64 // core.toPort at the last drain that emptied the chip, or gave up
	check     lineCheck

	mu           sync.Mutex
	override     overrides // in force, or for the next open
	trials       []trial   // oldest first; they take precedence over override.line
	manual       overrides // outputs that a person has set; every session begins with them
	raisedByOpen bool      // a program's open has raised the outputs, and nothing has reset them since
	rawLogged    bool      // the log says that a raw gateway gets no line settings
}

// kept returns what overrides the rule.
func (s *settings) kept() overrides {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keptLocked()
}

// over returns spec with the kept settings.
func (s *settings) over(portSpec PortSpec) PortSpec { return s.kept().over(portSpec) }

// requested returns the line settings that the port was asked for, or that its next open sets.
func (s *settings) requested() line.Settings { return cmp.Or(s.kept().line, s.spec().ruleLine()) }

// inForce returns the line settings of the port; without one, those that its next open sets. A baud
// rate that the driver has only rounded counts as the rate that was asked for, because released
// consumers and RFC 2217 clients compare exactly.
func (s *settings) inForce() line.Settings {
	asked, port := s.requested(), s.slot.Current()
	if port == nil {
		return asked
	}
	return withoutRounding(port.Line(), asked)
}

// apply gives the port new line settings.
func (s *settings) apply(port slot.Port, to line.Settings) error {
	if s.spec().isGateway() { // it responds later, and reports a refusal itself
		return port.SetLine(to)
	}
	return s.check.set(port, to)
}

// noteInForce notes a request for line settings that the port has already.
func (s *settings) noteInForce(asked line.Settings) {
	if port := s.slot.Current(); port != nil && !s.spec().isGateway() {
		s.check.confirm(port, asked)
	}
}

// install puts a port into the slot. First it applies what was set while the port was being opened
// with opened. mu is held throughout, so whoever changes a setting later finds the port. lost is
// as for Slot.Put.
func (s *settings) install(port slot.Port, opened PortSpec, lost func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.keptLocked().over(s.spec().port())
	s.check.note(port, cmp.Or(opened.Line, line.Default()))
	if settings := cmp.Or(now.Line, line.Default()); settings != cmp.Or(opened.Line, line.Default()) {
		if err := s.apply(port, settings); err != nil {
			s.log.Warn("line settings not applied", "line", settings, "err", err)
		}
	}
	setOutputs(port, changeOf(opened, now), s.log)
	s.raisedByOpen = false
	s.slot.Put(port, lost)
}

// forgetSessions drops all that sessions have set. The port is being closed.
func (s *settings) forgetSessions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override = s.manual
	s.trials = nil
}

// forgetOutputs drops the DTR and RTS that sessions have set. The port is being reopened.
func (s *settings) forgetOutputs() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override.dtr, s.override.rts = s.manual.dtr, s.manual.rts
}

// prepareLine sets the line settings that a new session wants, or else those of the rule.
func (s *settings) prepareLine(open session.Open, log *slog.Logger) {
	rule := s.spec().ruleLine()
	var chosen line.Settings
	if wanted, err := line.Parse(open.Line); err == nil {
		chosen = wanted
		if open.Frameless {
			chosen = wanted.WithFrameOf(rule)
		}
	}
	settings := cmp.Or(chosen, rule)
	if s.inForce() != settings {
		s.drainEarlierSessions()
	}
	s.clearXOFF(log)
	if now := s.inForce(); now != settings && (!now.IsZero() || open.Line != "") {
		if err := s.setLine(settings, nil); err != nil {
			log.Warn("line settings not applied", "line", settings, "err", err)
		}
	} else {
		s.noteInForce(settings)
	}
	s.keepLine(chosen, nil)
}

// confirmLine keeps the line settings in force if a session that joins others wants the same. Then
// they stay when the rule changes, or a trial ends.
func (s *settings) confirmLine(open session.Open) {
	wanted, err := line.Parse(open.Line)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	rule := s.spec().ruleLine()
	if open.Frameless {
		wanted = wanted.WithFrameOf(rule)
	}
	if wanted == cmp.Or(s.keptLocked().line, rule) {
		s.override.line = wanted
		s.trials = nil
	}
}

// setLine changes the line settings now, and for when the port is opened again. by is as for keepLine.
func (s *settings) setLine(to line.Settings, by *lease) error {
	if to.Baud != s.inForce().Baud {
		s.silence.disturb()
	}
	s.keepLine(to, by)
	if port := s.slot.Current(); port != nil {
		return s.apply(port, to)
	}
	return nil
}

// keepLine notes the line settings for when the port is opened again; zero: those of the rule.
// by is the session that has set them; nil for those that a session begins with.
func (s *settings) keepLine(to line.Settings, by *lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by != nil && by.isBrowserTab() {
		s.dropTrialLocked(by)
		s.trials = append(s.trials, trial{by, to})
	} else {
		s.override.line = to
		s.trials = nil
	}
	if !to.IsZero() && !s.rawLogged && s.spec().isRawGateway() {
		s.rawLogged = true
		s.log.Info("line settings are not sent to a raw gateway, which keeps its own", "line", to)
	}
}

// applyRule updates the kept line settings after the rule's have changed. Those that a
// present writer has set stay, but a PTY cannot have set data bits and parity. If the result
// differs from the settings before, all consumers are told.
func (s *settings) applyRule(before line.Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.trials = nil
	switch writers, _ := splitByAccess(s.leases.all()); {
	case len(writers) == 0:
		s.override.line = line.Settings{}
	case !s.override.line.IsZero() && !slices.ContainsFunc(writers, func(l *lease) bool { return !l.frameless }):
		s.override.line = s.override.line.WithFrameOf(s.spec().ruleLine())
	}
	if now := cmp.Or(s.override.line, s.spec().ruleLine()); now != before {
		for _, l := range s.leases.all() {
			l.link.OfferControl(changedBy("the device's rule", now))
		}
	}
}

// changedBy returns the control that reports line settings which another has made. Consumers of 0.2.0
// recognise it by the first words of its text.
func changedBy(who string, now line.Settings) session.Control {
	return session.Control{Kind: session.KindFailed, Cause: session.CauseChanged, Line: now.String(), Text: session.SetBy + who}
}

// keepOutputs keeps the last state of the outputs in steps for the next open of the port. What a person
// sets also holds for later sessions.
func (s *settings) keepOutputs(steps []profile.Step, isManual bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, step := range steps {
		s.override.dtr = cmp.Or(step.DTR, s.override.dtr)
		s.override.rts = cmp.Or(step.RTS, s.override.rts)
		if isManual {
			s.manual.dtr = cmp.Or(step.DTR, s.manual.dtr)
			s.manual.rts = cmp.Or(step.RTS, s.manual.rts)
			s.raisedByOpen = false
		}
	}
}

// noteRaisedByOpen notes whether the outputs are on because a program has opened its port.
func (s *settings) noteRaisedByOpen(raised bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.raisedByOpen = raised
}

// initialPortSpec returns the port's settings at the begin of an ordinary session.
func (s *settings) initialPortSpec() PortSpec {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.manual.over(s.spec().port())
}

// beginOutputs keeps the outputs with which the session of open begins; see signals.restore. atClose are
// those that a close switches off. It returns the port's settings before and after.
func (s *settings) beginOutputs(open session.Open, atClose line.ModemLines) (before, after PortSpec) {
	s.mu.Lock()
	defer s.mu.Unlock()
	leave, off := line.ModemLines(open.Restates), line.ModemLines(0)
	if open.Unopened {
		off = atClose
	}
	s.raisedByOpen = s.raisedByOpen && open.Unopened
	if s.raisedByOpen {
		leave |= off // the program before has cleared HUPCL, to spare the board a reset
	}
	atBegin := func(output line.ModemLines, now, manual line.Drive) line.Drive {
		switch {
		case leave.Has(output):
			return now
		case off.Has(output):
			return line.DriveOff
		}
		return manual
	}
	rule := s.spec().port()
	before = s.override.over(rule)
	s.override.dtr = atBegin(line.DTR, s.override.dtr, s.manual.dtr)
	s.override.rts = atBegin(line.RTS, s.override.rts, s.manual.rts)
	return before, s.override.over(rule)
}

const (
	// minStuckTime is the shortest time without a sent byte after which a port counts as
	// stuck.
	minStuckTime = 300 * time.Millisecond
	// driverChunk is how many bytes the driver cdc_acm gives to a stick at once. Until
	// they are sent the driver takes no others, and the number of queued bytes stays the
	// same.
	driverChunk = 1280
	// minStallTime is the shortest time without a sent byte after which a drain gives up. Without
	// a bound, flow control could hold back new line settings for ever.
	minStallTime = 5 * time.Second
)

// openDrainTimeout bounds how long a new session with other line settings waits until the driver
// has sent the bytes of the session before. Its consumer gives up an OPEN after 2 s at the earliest.
const openDrainTimeout = 1500 * time.Millisecond

// drainPoll is how often the driver is asked meanwhile.
const drainPoll = 5 * time.Millisecond

// stuckAfter returns how long a port may send nothing until it counts as stuck:
// stuckLeast, or the time that a slow line needs for driverPiece, up to stallLeast.
func (s *settings) stuckAfter() time.Duration {
	return min(max(minStuckTime, chunkTime(s.inForce())), minStallTime)
}

// chunkTime returns how long a line needs for driverPiece.
func chunkTime(s line.Settings) time.Duration {
	const bitsPerByte = 10
	if s.Baud == 0 {
		return 0
	}
	return driverChunk * bitsPerByte * time.Second / time.Duration(s.Baud)
}

// chipWait says how long a drain waits for bytes that have left the driver, and are in the chip.
type chipWait bool

const (
	// likeDriver is for tcdrain and close. On a local port these calls wait for the chip too.
	likeDriver chipWait = false
	// whileSending waits only once, and only as long as the line needs for the chip's bytes. It is for calls that do
	// not wait on a local port. For example, a program resets a hung stick by DTR and RTS while CTS is off.
	whileSending chipWait = true
)

// drain waits until the port has sent what was written before the call, however long that takes. It
// gives up when no byte has left for stallLeast plus the time of driverPiece. While othersWait
// reports true, it gives up after stuckAfter already, with slot.ErrStuck if the driver has bytes.
func (s *settings) drain(ctx context.Context, port slot.Port, chip chipWait, othersWait func() bool) error {
	written := int64(s.toPort.Load())
	sent, progressAt := written-int64(queued(port)), time.Now()
	if chip == whileSending && sent == written && s.hadTimeFor(written-s.drainedAt.Load()) {
		return nil
	}
	for {
		part, cancel := context.WithTimeout(ctx, s.stuckAfter())
		err := port.Drain(part)
		cancel()
		if err == nil {
			s.drainedAt.Store(written)
		}
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
			return err
		}
		left := queued(port)
		switch now := int64(s.toPort.Load()) - int64(left); {
		case left > 0 && now >= written, now >= written+driverChunk:
			return nil // the rest is of other writers
		case now > sent:
			sent = now
			progressAt = time.Now()
		case othersWait() && left > 0:
			return slot.ErrStuck
		case othersWait(), time.Since(progressAt) >= minStallTime+chunkTime(s.inForce()),
			chip == whileSending && left == 0 && time.Since(progressAt) >= chunkTime(s.inForce()):
			s.drainedAt.Store(written)
			return err
		}
	}
}

// hadTimeFor reports whether the line has had the time to send n bytes since the last write. A chip that
// still has some is held by flow control.
func (s *settings) hadTimeFor(n int64) bool {
	const maxBuffered = 4096 + driverChunk // in the driver and the chip
	const slowest = 1.2                    // with parity and two stop bits
	needs := float64(chunkTime(s.inForce())) * slowest * float64(min(n, maxBuffered)) / driverChunk
	return s.slot.SinceWrite() >= time.Duration(needs)
}

// drainEarlierSessions waits until the driver has sent the bytes of earlier sessions, or sends no more.
func (s *settings) drainEarlierSessions() {
	port := s.slot.Current()
	began := time.Now()
	stuck := s.stuckAfter()
	for left, progressAt := queued(port), began; left > 0 && time.Since(began) < openDrainTimeout && time.Since(progressAt) < stuck; {
		<-time.After(drainPoll)
		if now := queued(port); now != left {
			left = now
			progressAt = time.Now()
		}
	}
}

// isStuck reports whether the driver has bytes and sends none of them. It blocks for
// stuckAfter if there are any.
func (s *settings) isStuck(port slot.Port) bool {
	before := queued(port)
	if before == 0 {
		return false
	}
	<-time.After(s.stuckAfter())
	return queued(port) == before
}

// clearXOFF makes a port send again that the device has stopped by an XOFF in an earlier
// session. Linux keeps such a port stopped over a close and an open, and so do chips that
// handle XOFF themselves. Both forget the XOFF when flow control is turned off. What the
// driver of a stopped port still has is dropped: a command of a program that has ended
// must not reach the device hours later.
func (s *settings) clearXOFF(log *slog.Logger) {
	port := s.slot.Current()
	if port == nil || port.Line().Flow != line.FlowXONXOFF {
		return
	}
	if s.isStuck(port) {
		log.Warn("device is not accepting data, dropping the output of earlier sessions", "lost", queued(port))
		_ = port.PurgeOutput() // a port that fails is taken out
	}
	off := port.Line()
	off.Flow = line.FlowNone
	if err := port.SetLine(off); err != nil {
		log.Warn("port may still be stopped by an XOFF", "err", err)
	}
}

// trial holds line settings that a browser tab has set. They end with the tab's session, or when a program or
// the rule sets others. Of several trials, the newest is in force.
type trial struct {
	by   *lease
	line line.Settings
}

// keptLocked is kept for a caller that holds mu.
func (s *settings) keptLocked() overrides {
	kept := s.override
	if len(s.trials) > 0 {
		kept.line = s.trials[len(s.trials)-1].line
	}
	return kept
}

// dropTrialLocked forgets the trial of l, and reports whether it was in force. mu is held.
func (s *settings) dropTrialLocked(l *lease) bool {
	wasInForce := len(s.trials) > 0 && s.trials[len(s.trials)-1].by == l
	s.trials = slices.DeleteFunc(s.trials, func(t trial) bool { return t.by == l })
	return wasInForce
}

// endTrial lets the driver send the last bytes of a tab that has left, and then undoes the tab's line settings.
func (s *settings) endTrial(l *lease) {
	if port := s.slot.Current(); port != nil {
		_ = s.drain(context.Background(), port, whileSending, func() bool { return false }) // gives up on a stalled port
	}
	s.leases.gate <- struct{}{} // a session that is beginning relies on the settings that it has seen
	defer func() { <-s.leases.gate }()
	defer s.config.Changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dropTrialLocked(l) {
		return
	}
	earlier := cmp.Or(s.keptLocked().line, s.spec().ruleLine())
	if port := s.slot.Current(); port != nil {
		if err := s.apply(port, earlier); err != nil {
			s.log.Warn("line settings not applied", "line", earlier, "err", err)
			return
		}
	}
	for _, other := range s.leases.all() {
		other.link.OfferControl(changedBy(s.config.NameOf(l.peer), earlier))
	}
}
