package use

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/session"
)

// connect dials a stream to the device's owner, and opens or resumes the session on it. With isPolite it does
// not take the device from another consumer.
func (u *Use) connect(ctx context.Context, isPolite bool) (net.Conn, *link.FrameReader, *link.Link, error) {
	deadline := time.Now().Add(dialTimeout)
	finding, cancel := context.WithDeadline(ctx, deadline.Add(dialRoundTrips*u.roundTrip))
	defer cancel()
	target, moved, err := u.locator.find(finding)
	if err != nil {
		return nil, nil, nil, err
	}
	u.roundTrip = min(target.RoundTrip, session.MaxRoundTrip)
	ctx, cancel = context.WithDeadline(ctx, deadline.Add(dialRoundTrips*u.roundTrip))
	defer cancel()
	if moved {
		u.log.Info("device has moved to a different host", "node", target.Owner)
		noteUnreportedLoss(u)
		u.endSession(session.CloseError{Code: session.CodeNormal})
	}
	conn, err := u.config.Dial(ctx, target.Owner)
	if err != nil {
		if ctx.Err() != nil {
			return nil, nil, nil, fmt.Errorf("host %s %w", target.node(), ErrNoAnswer)
		}
		return nil, nil, nil, fmt.Errorf("connect to host %s: %w", target.node(), err)
	}
	roundTrip := max(link.RoundTripOf(conn), u.roundTrip) // a stream may not have measured a queue yet
	// A restarted owner queues the resume if the device is busy. A use that takes turns must wait for that refusal.
	if u.HasSession() && u.OnBusy == nil {
		// The owner answers a resume at once. A silent stream must not use up the hold time,
		// so it is given up as early as a silent stream of a session. It carries no command yet, so
		// it may wait for a lost packet.
		ctx, cancel = context.WithTimeoutCause(ctx, session.UnackedDeadAfter+link.LostRoundTrips*roundTrip, session.ErrSilent)
		defer cancel()
	}
	stop := context.AfterFunc(ctx, func() { u.interrupt(ctx, conn, roundTrip) })
	frames := link.NewFrameReader(conn)
	l, err := u.handshake(conn, frames, target, isPolite)
	if !stop() && !isClose(err) {
		err = fmt.Errorf("host %s %w: %v", target.node(), ErrNoAnswer, context.Cause(ctx))
	}
	if l != nil && errors.Is(context.Cause(ctx), ErrLocalClosed) {
		u.endSession(session.CloseError{Code: session.CodeNormal}) // tells the owner, and closes
		return nil, nil, nil, ctx.Err()
	}
	if isClose(err) {
		noteUnreportedLoss(u)
	}
	if err != nil {
		if l != nil {
			l.Disconnect(conn)
		}
		_ = conn.Close()
		return nil, nil, nil, err
	}
	return conn, frames, l, nil
}

// noteUnreportedLoss notes that the session, if there is one, cannot be resumed. Its owner can then not tell what it
// has lost of the bytes for the device.
func noteUnreportedLoss(u *Use) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.hasSession && !u.ReadOnly {
		u.counters.mayHaveUnreportedLoss = true
	}
}

// openResponseTime is how long to wait for the owner's answer to OPEN after the application has
// closed, besides the round trip.
const openResponseTime = time.Second

// interrupt ends a handshake whose ctx is done. If the application closed, it waits for the
// owner's answer first, so that this side can close the session. Otherwise the owner would
// hold it. Worse, QUIC streams have no order between them: the abandoned OPEN could arrive
// after the OPEN of the application's next open, and take the device from it.
//
// An abandoned use does not wait, because its owner is silent and the next application's timeout is running.
// That application's Open.Replaces ends this session instead.
func (u *Use) interrupt(ctx context.Context, conn net.Conn, roundTrip time.Duration) {
	u.mu.Lock()
	isAbandoned := u.isAbandoned
	u.mu.Unlock()
	if errors.Is(context.Cause(ctx), ErrLocalClosed) && !isAbandoned {
		_ = conn.SetDeadline(time.Now().Add(openResponseTime + roundTrip))
		return
	}
	_ = conn.Close()
}

func (u *Use) handshake(conn net.Conn, frames *link.FrameReader, target Target, isPolite bool) (*link.Link, error) {
	open := u.nextOpen(conn, target.Device, isPolite)
	frame, err := session.AppendOpen(nil, open)
	if err != nil {
		return nil, err
	}
	if _, err := conn.Write(frame); err != nil {
		return nil, fmt.Errorf("write OPEN: %w", err)
	}
	f, err := frames.Next()
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errBroke, err)
	}
	switch f.Type {
	case session.TypeClose:
		closed, err := session.ParseClose(f.Payload)
		if err != nil {
			return nil, err
		}
		closed.Device = u.Device
		return nil, closed
	case session.TypeAccept:
		accept, err := session.ParseAccept(f.Payload)
		if err != nil {
			return nil, err
		}
		return u.handleAccept(conn, open, accept, target)
	}
	return nil, fmt.Errorf("read ACCEPT: %w: received %v", session.ErrProtocol, f.Type)
}

// nextOpen returns the OPEN to send on conn.
func (u *Use) nextOpen(conn net.Conn, device string, isPolite bool) session.Open {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.attempts++
	o := session.Open{
		Protocol: session.Protocol, Device: device, ID: u.link.ID, Take: u.right.nextTake(),
		Window: uint64(u.config.Window), Kind: u.Kind,
		ReadOnly: u.ReadOnly, Attempt: u.attempts, Claim: u.Claim, Assist: u.Assist,
		PingMillis: uint64(session.MeteredPing.Milliseconds()), Modbus: true,
	}
	if isPolite && o.Take != session.TakeForce { // a person has asked for that
		o.Take = session.TakePolite
	}
	o.HUPCL = u.Kind == "pty" || u.Kind == "rfc2217"
	if !u.hadSession {
		o.SinceMillis = uint64(u.Since.Milliseconds())
	}
	if u.assist != nil {
		u.assist.describe(&o)
	}
	if u.hasSession {
		o.Resume = true
		o.Next = u.link.Next(conn)
	}
	u.uart.Describe(&o)
	o.Replaces = u.right.addSession(o.ID)
	return o
}

// isAcceptFor reports whether accept is a possible response to open.
func isAcceptFor(open session.Open, accept session.Accept) bool {
	if accept.ID != open.ID {
		return false
	}
	if accept.Resumed {
		return open.Resume
	}
	return accept.Next == 0
}

// handleAccept continues the old session or begins a new one, as ACCEPT says.
func (u *Use) handleAccept(conn net.Conn, open session.Open, accept session.Accept, target Target) (*link.Link, error) {
	if !isAcceptFor(open, accept) {
		return nil, fmt.Errorf("read ACCEPT: %w: it is for a different session", session.ErrProtocol)
	}
	offer := u.offerOf(accept)
	if u.decider.handle(offer).Action == lifecycle.Decline {
		return nil, link.Refuse(conn, session.CloseError{Code: session.CodeNormal}, errDeclined)
	}
	u.right.markGranted(open.ID)
	if open.Resume && !accept.Resumed {
		u.close(session.CloseError{Code: session.CodeCannotResume}, open.ID)
	}
	assistHandlesGap := false
	if u.assist != nil {
		u.assist.accepted(accept, target)
		assistHandlesGap = !open.Resume && u.assist.handlesGap()
	}
	u.mu.Lock()
	l := u.link
	hadSession := u.hadSession
	hasGap := hadSession && !open.Resume && !assistHandlesGap // after a failed resume, the owner reports the gap itself
	if accept.Resumed {
		u.log.Info("session resumed", "session", open.ID, "node", target.Owner, "offset", accept.Next, "resumed", l.Resumes())
	} else {
		u.hasSession = true
		u.isAccepting = true
		u.hadSession = true
		u.target = target
		u.log.Info("session started", "session", open.ID, "node", target.Owner)
	}
	if hasGap {
		u.counters.countGap(0)
		u.log.Warn("new session started; bytes that the device sent since the last session were lost", "unknown", true)
	}
	u.endLongWaitLocked()
	_, acked := l.Offsets()
	u.uart.Accepted(accept, acked)
	u.sendPendingControlsLocked()
	acceptEvent := Event{Kind: uart.Answered, Status: u.uart.Status()}
	if hold := time.Duration(accept.HoldMillis) * time.Millisecond; hold > 0 {
		u.hold = hold
	}
	u.staleLimit = staleLimit(accept, target)
	direction := directionOf(u.counters.mayHaveUnreportedLoss)
	u.counters.mayHaveUnreportedLoss = false
	isAway := u.uart.Away() != ""
	u.changed.Broadcast()
	u.mu.Unlock()
	u.notePower(lifecycle.Accepted{
		Owner: target.Owner, Resumed: accept.Resumed, Outage: u.reporter.outageLength(), Silence: offer.Silence,
		WasStalled: u.lastStream.wasStalled, Program: u.programFacts(),
	})
	if !isAway {
		outageMillis := min(accept.OutageMillis, uint64(l.Age().Milliseconds())) // no outage is older than its session
		u.reporter.extendOutage(time.Duration(outageMillis) * time.Millisecond)
		u.reporter.noteRecovery(accept.Resumed)
	}
	if hasGap {
		u.Report(incident.Lost(direction, 0, "it was temporarily without a session"))
	}
	u.requests.handleAccept(l, accept)
	u.plain.updateNote()
	u.notifyEvent(acceptEvent)
	if !accept.Resumed {
		u.observers.sessionBegins(hasGap)
		if u.assist != nil {
			u.assist.sessionBegins()
		}
		u.config.Opened(u.Device, withRuleLine(target, open, accept))
	}
	u.notifyChange()
	if err := u.startStream(l, conn, accept, target); err != nil {
		return nil, err
	}
	return l, nil
}

// startStream gives the link the settings of the ACCEPT, and makes conn its stream.
func (u *Use) startStream(l *link.Link, conn net.Conn, accept session.Accept, target Target) error {
	l.SetMaxStale(staleLimit(accept, target))
	l.SetStamping()
	if u.assist == nil && !accept.Modbus {
		l.SetExtending()
	}
	l.OnStale(func(n uint64) { reportStale(u, n, incident.TooOldBehindLine) })
	l.SetKind(target.Kind)
	l.SetRoundTrip(u.roundTrip)
	l.SetPingAfter(session.AgreedPing(accept.PingMillis, session.MeteredPing))
	before, _ := l.View()
	if err := l.Connect(conn, accept.Next, accept.Window); err != nil {
		u.endSession(session.CloseError{Code: session.CodeCannotResume})
		return err
	}
	if now, _ := l.View(); now.Stale > before.Stale {
		reportStale(u, now.Stale-before.Stale, incident.TooOld)
	}
	u.requests.connected()
	return nil
}

// Up to version 0.2.0, the profiles in shortProfiles have a max_stale of shortLimit. Zigbee2MQTT never
// repeats a dropped command on a quiet network, and exits. Today's profiles have ezspLimit.
const (
	shortLimit = 2400 * time.Millisecond
	ezspLimit  = 9 * time.Second
)

func shortProfiles() []string {
	return []string{
		"zigbee", "skyconnect", "zbt-2", "sonoff-dongle-e", "sonoff-dongle-m", "sonoff-dongle-mg", "slzb-06m", "slzb-07",
		"tubeszb", "husbzb1-zigbee", "bitron-bv2010",
	}
}

// staleLimit returns the age from which the application's bytes are dropped; 0: never. It is the
// owner's limit, unless that is the default of an old owner for a stick of Silicon Labs.
func staleLimit(accept session.Accept, target Target) time.Duration {
	limit := time.Duration(accept.StaleMillis) * time.Millisecond
	isOld := !accept.FollowsOpen // each owner after 0.2.0 sets it
	if isOld && limit == shortLimit && slices.Contains(shortProfiles(), target.Profile) {
		return ezspLimit
	}
	return limit
}
