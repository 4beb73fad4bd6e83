package use

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/session"
)

// Await blocks until there is a session, and Config.Opened and Status know of it. With HangupNever it also
// returns when the hold time expires. ErrClosed: the use is over.
func (u *Use) Await() error {
	u.mu.Lock()
	defer u.mu.Unlock()
	for !u.isSessionReadyLocked() && !u.isOver && !u.longWait.isActive {
		u.changed.Wait()
	}
	if u.isOver {
		return link.ErrClosed
	}
	return nil
}

// isSessionReadyLocked reports whether the use has a session and has finished setting it up. mu is held.
func (u *Use) isSessionReadyLocked() bool { return u.hasSession && !u.isAccepting }

// Link returns the link of the present session, or of the next one if there is none.
func (u *Use) Link() *link.Link {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.link
}

// HasSession reports whether there is a session now, with or without a stream.
func (u *Use) HasSession() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.hasSession
}

// linkAfter returns the link to send on. If the caller found a link closed, it passes that
// one, and linkAfter waits for the next; otherwise nil. ErrClosed: the use is over.
func (u *Use) linkAfter(closed *link.Link) (*link.Link, error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for u.link == closed && !u.isOver {
		u.changed.Wait()
	}
	if u.isOver {
		return nil, link.ErrClosed
	}
	u.sendPendingControlsLocked()
	return u.link, nil
}

// sendPendingControlsLocked sends what the owner must get before anything else: the gap between the last session
// and this one, and the wishes that the UART restates. A new link has room for them. mu is held.
func (u *Use) sendPendingControlsLocked() {
	if u.longWait.isActive {
		return
	}
	u.counters.sendGap(u.link)
	for u.uart.IsDue() {
		end, _ := u.link.Place(u.uart.Due())
		if end == 0 {
			return // the next call tries again
		}
		u.uart.Restated(end)
		u.link.FlushSoon()
	}
}

// Send sends p for the application. It blocks until there is room for all of p. ErrClosed:
// the use is over. If a session is lost with undelivered bytes, they are not sent again.
func (u *Use) Send(p []byte) error { return u.program.Send(p) }

// sendBytes is Send for a device that is no Modbus bus.
func (u *Use) sendBytes(p []byte) error {
	if u.ReadOnly || dropAfterPause(u, len(p)) {
		return nil
	}
	if u.assist != nil {
		return u.assist.send(p)
	}
	u.plain.inspect(p)
	return u.send(p, 0)
}

// backlogReadTime is how long the reader of an application needs for the bytes that wait for it.
const backlogReadTime = 100 * time.Millisecond

// dropAfterPause reports whether n bytes of the application may be too old, and counts them as lost then. An
// application goes on writing while only this process is paused, and nobody knows when in that time it wrote.
func dropAfterPause(u *Use, n int) bool {
	pause := u.reporter.pauses.Last()
	if pause.Ended.IsZero() || time.Since(pause.Ended) > backlogReadTime {
		return false
	}
	u.mu.Lock()
	isStale := u.staleLimit > 0 && pause.Lasted() > u.staleLimit
	if isStale {
		u.counters.countLoss(uint64(n))
	}
	u.mu.Unlock()
	if isStale {
		reportStale(u, uint64(n), incident.TooOld)
	}
	return isStale
}

// reportStale tells the application and the events that n bytes for the device were dropped for their age.
func reportStale(u *Use, n uint64, why string) {
	u.observers.bytesLost(n)
	u.Report(incident.Lost(incident.ToDevice, n, why))
}

// send is Send without assist. The bytes are useless after patience, because the application
// waits no longer for their effect; 0: unknown.
func (u *Use) send(p []byte, maxAge time.Duration) error {
	for l := (*link.Link)(nil); len(p) > 0; {
		var err error
		if l, err = u.linkAfter(l); err != nil {
			return err
		}
		if u.discard(len(p)) {
			return nil
		}
		n, _ := l.SendWithin(p, maxAge) // the next link gets what a closed one did not accept
		p = p[n:]
	}
	return nil
}

// PurgeHeld makes Purge drop only what the use holds back for the application: the bytes of
// Options.Gather, and the answer to a Modbus request. The session and the owner drop nothing.
const PurgeHeld = 1 << 8

// Purge drops waiting bytes, here and at the owner. bits are session.PurgeReceive and
// PurgeTransmit, or PurgeHeld alone.
func (u *Use) Purge(bits uint64) {
	if bits == PurgeHeld {
		u.sink().PurgeAsked()
		return
	}
	if u.IsModbus() { // the owner has nothing to drop, and in an outage the controls would jam
		if bits&session.PurgeReceive != 0 {
			u.program.Flush()
		}
		return
	}
	l, err := u.linkAfter(nil)
	for err == nil && !u.isInLongWait() && errors.Is(l.StartPurge(bits), link.ErrClosed) {
		l, err = u.linkAfter(l)
	}
}

// Finish ends the use after the application has closed, and returns when the use is over. It
// first waits until all written bytes are delivered, or until the owner has acknowledged
// nothing more for limit. The caller closes next when another application waits for the
// device; nil: none will. Then the owner drops the rest as soon as the device stalls. See also YieldTo.
//
// Options.IsUnhurried lifts the limit for some devices.
func (u *Use) Finish(limit time.Duration, next <-chan struct{}) {
	deliverRest(u, limit, next)
	u.Cancel(ErrLocalClosed)
	u.Wait()
}

// deliverRest is the wait of Finish. It reports whether all bytes are delivered.
func deliverRest(u *Use, limit time.Duration, next <-chan struct{}) bool {
	u.reporter.hasClosed.Store(true)
	u.program.End()
	defer u.YieldTo(next)()
	if u.assist != nil {
		limit = min(limit, maxFinish)
	} else if u.IsUnhurried {
		return link.FinishUnhurried(u.Link(), limit, next)
	}
	return u.Link().Finish(limit, next)
}

// HadSession reports whether the use ever had a session.
func (u *Use) HadSession() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.hadSession
}

// consumerSink passes received bytes and controls on to the application's Sink, and lets the
// use see them.
type consumerSink struct {
	link.Sink
	use *Use
}

// TryWrite writes nothing if the use has assist, so that Write gets everything. The assist
// changes the number of bytes, which TryWrite could not report.
func (s consumerSink) TryWrite(p []byte) (int, error) {
	if s.use.assist != nil {
		return 0, nil
	}
	return s.Sink.TryWrite(p)
}

func (s consumerSink) Write(p []byte) (int, error) {
	if s.use.assist == nil {
		return s.Sink.Write(p)
	}
	return s.use.assist.write(s.Sink, p)
}

func (s consumerSink) Apply(ctx context.Context, c session.Control) {
	if c.Kind == session.KindAnswer {
		s.use.requests.handleResponse(c)
		return
	}
	if c.Kind == session.KindGap {
		if s.use.assist != nil && s.use.assist.handlesGap() {
			return
		}
		s.use.noteControl(c)
	}
	if s.use.assist != nil {
		s.use.assist.apply(c)
	}
	s.Sink.Apply(ctx, c)
	if c.Kind == session.KindPort && c.Bits == session.PortAway {
		s.use.notePower(lifecycle.DeviceAway{})
	} else if c.Kind == session.KindPort { // after the gap, which a hang-up would hide
		s.use.notePower(lifecycle.DeviceBack{Program: s.use.programFacts()})
	}
}

// ControlArrived notes every control but gaps, whose place in the data matters. It sees
// controls even after the application has closed, when nothing is applied any more.
func (s consumerSink) ControlArrived(c session.Control) {
	if c.Kind != session.KindGap {
		s.use.noteControl(c)
	}
	if h, ok := s.Sink.(link.ArrivalObserver); ok {
		h.ControlArrived(c)
	}
}

// noteControl updates the use's status by a control from the owner.
func (u *Use) noteControl(c session.Control) {
	u.mu.Lock()
	_, acked := u.link.Offsets()
	event := u.uart.Received(c, acked)
	if u.uart.IsDue() {
		u.sendPendingControlsLocked()
	}
	switch {
	case c.Kind == session.KindGap:
		u.counters.countGap(c.Lost)
		u.Report(incident.Lost(directionOf(c.Unknown && c.Bits&session.GapBothWays != 0), knownLoss(c), ""))
		u.log.Warn("bytes from the device were lost", "lost", c.Lost, "unknown", c.Unknown)
	case c.Kind == session.KindLoss:
		u.counters.countGap(c.Lost)
		u.Report(incident.Lost(incident.ToDevice, knownLoss(c), ""))
		u.log.Warn("bytes for the device may not have reached it", "lost", c.Lost, "unknown", c.Unknown)
	case c.Kind == session.KindPort && c.Bits == session.PortAway:
		u.reporter.noteFailure(&AwayError{Device: u.Device, Text: u.uart.Away()}, 0)
	case c.Kind == session.KindPort:
		u.reporter.noteRecovery(true)
	case c.Kind == session.KindUsers:
		u.users = c.Text
		if c.Text != "" {
			u.log.Info("other programs are also using the device", "users", c.Text)
		}
	case event.Kind == uart.Refused:
		u.log.Warn("device did not carry out a request", "line", c.Line, "err", c.Text)
	}
	u.mu.Unlock()
	u.notifyEvent(event)
}

// withFailure adds the last failure to err.
func (u *Use) withFailure(err error) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.failure == nil {
		return err
	}
	return fmt.Errorf("%w: %w", err, u.failure)
}

// setFailure notes how an attempt or a stream has ended; nil: there is a stream now.
func (u *Use) setFailure(err error) {
	u.mu.Lock()
	u.failure = err
	u.isAccepting = false
	u.changed.Broadcast()
	u.mu.Unlock()
	u.observers.statusChanged()
}

// isClose reports whether err is a CLOSE from the peer.
func isClose(err error) bool {
	var closed *session.CloseError
	return errors.As(err, &closed)
}
