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

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/slot"
	"github.com/serialspan/serialspan/bridge/session"
)

// settings holds the line settings, DTR and RTS with which sessions and users have overridden the rule. It applies
// changes of the line settings, and applies all overrides to each newly opened port.
type settings struct {
	*core
	drainedAt atomic.Int64 // value of core.toPort at the last drain that emptied the chip or gave up
	check     lineCheck
	pause     flowPause

	mu           sync.Mutex
	override     overrides           // overrides that are in force, or that the next open applies
	temporary    []temporarySettings // browser tabs' line settings, oldest first; they take precedence over override.line
	manual       overrides           // outputs that a user has set with Signal or Reset; every session starts with them
	raisedByOpen bool                // a program's open has raised the outputs, and nothing has reset them since
	rawLogged    bool                // the message that a raw gateway ignores line settings has been logged
}

// kept returns the current overrides, including the newest temporary settings.
func (s *settings) kept() overrides {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.keptLocked()
}

// over returns portSpec with the current overrides applied.
func (s *settings) over(portSpec PortSpec) PortSpec { return s.kept().over(portSpec) }

// requested returns the line settings that were requested from the port, or that its next open will set.
func (s *settings) requested() line.Settings { return cmp.Or(s.kept().line, s.spec().ruleLine()) }

// inForce returns the port's line settings. If there is no port, it returns those that the next open will set. If
// the driver has only rounded the baud rate, inForce returns the requested rate, because released consumers and
// RFC 2217 clients compare rates exactly.
func (s *settings) inForce() line.Settings {
	asked, port := s.requested(), s.slot.Current()
	if port == nil {
		return asked
	}
	return withoutRounding(port.Line(), asked)
}

// apply sets new line settings on the port. See keepLine for by.
func (s *settings) apply(port slot.Port, to line.Settings, by *lease) error {
	if to.Flow != port.Line().Flow {
		s.pause.writtenBefore.Store(s.toPort.Load())
	}
	if s.spec().isGateway() { // a gateway responds asynchronously, and its port reports a refusal itself
		return port.SetLine(to)
	}
	return s.check.set(port, to, by)
}

// noteInForce records a request for line settings that the port already has. See keepLine for by.
func (s *settings) noteInForce(asked line.Settings, by *lease) {
	if port := s.slot.Current(); port != nil && !s.spec().isGateway() {
		s.check.confirm(port, asked, by)
	}
}

// install puts a port into the slot. opened holds the settings with which the port was opened. install first
// applies any settings that changed during the open. It holds mu throughout, so that any later change of a setting
// sees the port. lost is passed to Slot.Put.
func (s *settings) install(port slot.Port, opened PortSpec, lost func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := s.keptLocked().over(s.spec().port())
	s.check.note(port, cmp.Or(opened.Line, line.Default()))
	if settings := cmp.Or(now.Line, line.Default()); settings != cmp.Or(opened.Line, line.Default()) {
		if err := s.apply(port, settings, nil); err != nil {
			s.log.Warn("line settings not applied", "line", settings, "err", err)
		}
	}
	setOutputs(port, changeOf(opened, now), s.log)
	s.raisedByOpen = false
	s.pause.writtenBefore.Store(s.toPort.Load())
	s.slot.Put(port, lost)
}

// forgetSessions drops all overrides that sessions have set. It is called when the port is closed as unused.
func (s *settings) forgetSessions() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override = s.manual
	s.temporary = nil
}

// forgetOutputs drops the DTR and RTS overrides that sessions have set. It is called before the port is reopened.
func (s *settings) forgetOutputs() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.override.dtr, s.override.rts = s.manual.dtr, s.manual.rts
}

// linesOf returns the line settings that a new session has chosen, if any, and those with which it begins.
func (s *settings) linesOf(open session.Open) (chosen, initial line.Settings) {
	rule := s.spec().ruleLine()
	if wanted, err := line.Parse(open.Line); err == nil {
		chosen = wanted
		if open.Frameless {
			chosen = wanted.WithFrameOf(rule)
		}
	}
	return chosen, cmp.Or(chosen, rule)
}

// prepareLine sets the line settings that a new session wants, or else those of the rule. If respectsPause is set, an
// XOFF from the device stays in force.
func (s *settings) prepareLine(open session.Open, respectsPause bool, log *slog.Logger) {
	chosen, settings := s.linesOf(open)
	if s.inForce() != settings {
		s.drainEarlierSessions()
	}
	if !respectsPause {
		s.clearXOFF(log)
	}

	if now := s.inForce(); now != settings && (!now.IsZero() || open.Line != "") {
		if err := s.setLine(settings, nil); err != nil {
			log.Warn("line settings not applied", "line", settings, "err", err)
		}
	} else {
		s.noteInForce(settings, nil)
	}
	s.keepLine(chosen, nil)
}

// confirmLine handles a writer that joins other writers. If it wants the line settings that are already requested,
// confirmLine stores them as an override. They then stay when the rule changes or temporary settings end.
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
		s.temporary = nil
	}
}

// setLine changes the line settings now, and keeps them for when the port is reopened. See keepLine for by.
func (s *settings) setLine(to line.Settings, by *lease) error {
	if to.Baud != s.inForce().Baud {
		s.silence.disturb()
	}
	s.keepLine(to, by)
	if port := s.slot.Current(); port != nil {
		return s.apply(port, to, by)
	}
	return nil
}

// keepLine stores the line settings for when the port is reopened. Zero settings mean the rule's. by is the
// session that set them, or nil for the initial settings of a session.
func (s *settings) keepLine(to line.Settings, by *lease) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if by != nil && by.frontend.IsBrowserTab {
		s.dropTemporaryLocked(by)
		s.temporary = append(s.temporary, temporarySettings{by, to})
	} else {
		s.override.line = to
		s.temporary = nil
	}
	if !to.IsZero() && !s.rawLogged && s.spec().isRawGateway() {
		s.rawLogged = true
		s.log.Info("line settings are not sent to a raw gateway, which keeps its own", "line", to)
	}
}

// applyRule updates the overrides after the rule's line settings have changed. Settings from a current writer
// stay. If all writers are frameless, as PTYs are, the data bits and parity come from the new rule. If the result
// differs from before, all consumers are notified.
func (s *settings) applyRule(before line.Settings) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.temporary = nil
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

// changedBy returns the control that notifies a consumer that another host or the rule has changed the line
// settings.
func changedBy(who string, now line.Settings) session.Control {
	return session.Control{Kind: session.KindFailed, Cause: session.CauseChanged, Line: now.String(), Text: session.SetBy + who}
}

// keepOutputs stores the final state of the outputs in steps for the next open of the port. If isManual is set,
// that state also applies to later sessions.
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

// noteRaisedByOpen records whether the outputs are on because a program has opened its port.
func (s *settings) noteRaisedByOpen(raised bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.raisedByOpen = raised
}

// initialPortSpec returns the port's settings at the start of an ordinary session.
func (s *settings) initialPortSpec() PortSpec {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.manual.over(s.spec().port())
}

// beginOutputs stores the outputs with which open's session starts; see signals.restore. atClose holds the outputs
// that a close switches off. It returns the port's settings before and after the change.
func (s *settings) beginOutputs(open session.Open, atClose line.ModemLines) (before, after PortSpec) {
	s.mu.Lock()
	defer s.mu.Unlock()

	leave, off := line.ModemLines(open.Restates), line.ModemLines(0)
	if open.Unopened {
		off = atClose
	}
	s.raisedByOpen = s.raisedByOpen && open.Unopened
	if s.raisedByOpen {
		leave |= off // the previous program cleared HUPCL to avoid resetting the board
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
	// minStuckTime is the minimum time without a sent byte before a port counts as stuck.
	minStuckTime = 300 * time.Millisecond
	// driverChunk is how many bytes the cdc_acm driver passes to a stick at a time. Until they are sent, the
	// driver accepts no more bytes, and its count of queued bytes does not change.
	driverChunk = 1280
	// minStallTime is the minimum time without a sent byte before a drain gives up. Without a limit, flow control
	// could delay new line settings forever.
	minStallTime = 5 * time.Second
)

// openDrainTimeout limits how long a new session with different line settings waits for the driver to send the
// previous session's bytes. A consumer waits at least 2 s for the response to its OPEN.
const openDrainTimeout = 1500 * time.Millisecond

// drainPoll is how often the driver's queue is polled during that wait.
const drainPoll = 5 * time.Millisecond

// stuckAfter returns how long a port may send nothing before it counts as stuck. That is the time needed to send
// driverChunk bytes, but at least minStuckTime and at most minStallTime.
func (s *settings) stuckAfter() time.Duration {
	return min(max(minStuckTime, chunkTime(s.inForce())), minStallTime)
}

// chunkTime returns how long it takes to send driverChunk bytes at the baud rate of s.
func chunkTime(s line.Settings) time.Duration {
	const bitsPerByte = 10
	if s.Baud == 0 {
		return 0
	}
	return driverChunk * bitsPerByte * time.Second / time.Duration(s.Baud)
}

// chipWait selects how long a drain waits for bytes that have left the driver and are still in the chip.
type chipWait bool

const (
	// likeDriver waits for the chip in the same way as for the driver. It is for tcdrain and close, which also
	// wait for the chip on a local port.
	likeDriver chipWait = false
	// whileSending waits only once, and only as long as the chip needs to send its bytes at the current baud rate.
	// It is for calls that do not wait on a local port. For example, a program may reset a hung stick with DTR and
	// RTS while CTS is off.
	whileSending chipWait = true
)

// drain waits until the port has sent everything that was written before the call, as long as the port makes
// progress. It gives up when no byte has been sent for minStallTime plus chunkTime. While othersWait returns true,
// it gives up sooner, after stuckAfter. It then returns slot.ErrStuck if the driver still has bytes. It does not give
// up while isPatient returns true for the time since the last sent byte.
func (s *settings) drain(ctx context.Context, port slot.Port, chip chipWait, othersWait func() bool, isPatient func(time.Duration) bool) error {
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
			return nil // the remaining bytes are from other writers
		case now > sent:
			sent = now
			progressAt = time.Now()
		case isPatient(time.Since(progressAt)):
		case othersWait() && left > 0:
			return slot.ErrStuck
		case othersWait(), time.Since(progressAt) >= minStallTime+chunkTime(s.inForce()),
			chip == whileSending && left == 0 && time.Since(progressAt) >= chunkTime(s.inForce()):
			s.drainedAt.Store(written)
			return err
		}
	}
}

// nobodyWaits and impatient are arguments for a drain with the usual limit.
func nobodyWaits() bool { return false }

func impatient(time.Duration) bool { return false }

// hadTimeFor reports whether enough time has passed since the last write to send n bytes. If the chip still has
// bytes after that time, flow control has stopped it.
func (s *settings) hadTimeFor(n int64) bool {
	const maxBuffered = 4096 + driverChunk // bytes that the driver and the chip can hold
	const slowest = 1.2                    // factor for a parity bit and a second stop bit
	needs := float64(chunkTime(s.inForce())) * slowest * float64(min(n, maxBuffered)) / driverChunk
	return s.slot.SinceWrite() >= time.Duration(needs)
}

// drainEarlierSessions waits until the driver has sent the bytes of earlier sessions or stops sending, for at most
// openDrainTimeout.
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

// clearXOFF restarts a port that the device stopped with an XOFF during an earlier session. Linux keeps such a
// port stopped across a close and an open, and so do chips that handle XOFF themselves. Both forget the XOFF when
// flow control is turned off. Any bytes in the driver of a stopped port are dropped, because a command from a
// program that has ended must not reach the device hours later.
func (s *settings) clearXOFF(log *slog.Logger) {
	port := s.slot.Current()
	if port == nil || port.Line().Flow != line.FlowXONXOFF {
		return
	}
	if s.isStuck(port) {
		log.Warn("device is not accepting data, dropping the output of earlier sessions", "lost", queued(port))
		_ = port.PurgeOutput() // a failing port is removed anyway
	}
	forgetXOFF(port, log)
}

// forgetXOFF turns flow control off.
func forgetXOFF(port slot.Port, log *slog.Logger) {
	off := port.Line()
	off.Flow = line.FlowNone
	if err := port.SetLine(off); err != nil {
		log.Warn("port may still be stopped by an XOFF", "err", err)
	}
}

// temporarySettings holds line settings that a browser tab has set. They end with the tab's session, or when a
// program or the rule sets different ones. If there are several, the newest are in force.
type temporarySettings struct {
	by   *lease
	line line.Settings
}

// keptLocked is like kept, but the caller holds mu.
func (s *settings) keptLocked() overrides {
	kept := s.override
	if len(s.temporary) > 0 {
		kept.line = s.temporary[len(s.temporary)-1].line
	}
	return kept
}

// dropTemporaryLocked removes l's temporary settings, and reports whether they were in force. The caller holds mu.
func (s *settings) dropTemporaryLocked(l *lease) bool {
	wasInForce := len(s.temporary) > 0 && s.temporary[len(s.temporary)-1].by == l
	s.temporary = slices.DeleteFunc(s.temporary, func(t temporarySettings) bool { return t.by == l })
	return wasInForce
}

// endTemporary lets the driver send the last bytes of a tab that has left, and then undoes the tab's line settings.
func (s *settings) endTemporary(l *lease) {
	if port := s.slot.Current(); port != nil {
		_ = s.drain(context.Background(), port, whileSending, nobodyWaits, impatient) // drain gives up if the port is stalled
	}

	s.leases.gate <- struct{}{} // a starting session relies on the settings that it has already read
	defer func() { <-s.leases.gate }()
	defer s.config.Changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dropTemporaryLocked(l) {
		return
	}

	earlier := cmp.Or(s.keptLocked().line, s.spec().ruleLine())
	if port := s.slot.Current(); port != nil {
		if err := s.apply(port, earlier, nil); err != nil {
			s.log.Warn("line settings not applied", "line", earlier, "err", err)
			return
		}
	}

	for _, other := range s.leases.all() {
		other.link.OfferControl(changedBy(s.config.NameOf(l.peer), earlier))
	}
}
