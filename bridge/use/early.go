package use

import (
	"cmp"
	"errors"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// earlyBytes sends a program's first bytes right behind the use's first OPEN, and finds out what has become of them.
// Package session has the rules. Only the use's goroutine calls its methods, except before and after it runs.
type earlyBytes struct {
	use *Use

	target Target // of the latest OPEN

	link   *link.Consumer // has sent EARLY frames that no ACCEPT has settled; otherwise nil
	sent   uint64         // the offset after them
	open   session.Early
	owner  identity.NodeID // to which they were sent; zero after a restart of this process
	sentAt time.Time
	slept  time.Duration // the result of Use.slept at that time
}

func (e *earlyBytes) tickets() *Tickets { return cmp.Or(e.use.config.Tickets, &e.use.memory.tickets) }

// describe returns Open.Early for an OPEN that is sent on conn at the time now.
func (e *earlyBytes) describe(open session.Open, target Target, conn net.Conn, now time.Time) *session.Early {
	u := e.use
	e.target = target
	if e.link == u.Link() {
		e.open = session.Early{SentAt: e.open.SentAt, IsRepeated: true}
		return new(e.open)
	}

	t := e.tickets().Latest(target)
	if t.Process == 0 || !e.isCertainToAccept(open, now) {
		return nil
	}
	sentAt, isUsable := t.At(max(0, now.Sub(t.ArrivedAt)))
	if !isUsable {
		return nil
	}

	e.open = session.Early{SentAt: sentAt, RoundTripMillis: uint32(e.shortestRoundTrip(conn).Milliseconds())}
	e.owner = target.Owner
	e.sentAt, e.slept = now, u.slept()
	return new(e.open)
}

// isCertainToAccept reports whether the use would send its bytes after any prompt ACCEPT for open, and unchanged.
// A use that has waited, or whose program has had the device before, may have to decline its session. Those of the known
// kinds may do so at any time.
func (e *earlyBytes) isCertainToAccept(open session.Open, now time.Time) bool {
	u := e.use
	waited := now.Sub(u.began) + max(u.Waited, u.QueuedInOutage)
	isFirst := open.Attempt == 1 && !open.Resume && !u.decider.state().HadDeviceBefore
	isFresh := waited < session.MinAllowance && !u.longWait.isOn()

	hasWriter := !u.ReadOnly && !u.Unopened && !u.IsWaiter
	isPlain := u.assist == nil && !kinds.Of(e.target.Kind).HasKnownPrograms
	return isFirst && isFresh && hasWriter && isPlain
}

// shortestRoundTrip returns the shortest of all known measurements, because an outage can inflate any of them, and the
// result extends max_stale. It returns 0 if there is none.
func (e *earlyBytes) shortestRoundTrip(conn net.Conn) (shortest time.Duration) {
	ofStream, ofPath := link.RoundTripOf(conn), min(e.target.RoundTrip, session.MaxRoundTrip)
	recent := e.use.Clock.NoteRoundTrip(max(ofStream, ofPath))
	for _, d := range []time.Duration{ofStream, ofPath, recent, e.tickets().get(e.target.Owner).handshake} {
		if d > 0 {
			shortest = min(cmp.Or(shortest, d), d)
		}
	}
	return shortest
}

// awaitResponse returns the owner's first frame. Meanwhile it sends the EARLY frames, if open has announced them.
func (e *earlyBytes) awaitResponse(conn net.Conn, frames *link.FrameReader, open session.Open) (session.Frame, error) {
	if open.Early == nil || open.Early.IsRepeated {
		return frames.Next()
	}

	u := e.use
	l := u.Link()
	if e.target.IsModbus {
		u.Modbus.Requests.BeginEarly(l, e.sentAt)
	}
	l.BeginEarly(conn, e.sentAt, time.Duration(e.open.RoundTripMillis)*time.Millisecond, u.Clock)

	f, err := frames.Next()
	u.Modbus.Requests.EndEarly()
	e.sent = l.EndEarly()

	if isRefused := err == nil && f.Type == session.TypeClose; isRefused || e.sent == 0 {
		e.takeBack(l)
	} else {
		e.link = l
	}
	return f, err
}

// streamFailed must be called if an attempt or a stream has ended for any reason but the program's close on a working
// link. Unless a running owner has said why, the next use waits for its ACCEPT.
func (e *earlyBytes) streamFailed(err error) {
	if !e.target.Owner.IsZero() && (!isClose(err) || errors.Is(err, session.CodeShuttingDown)) {
		e.tickets().void(e.target.Owner)
	}
}

func (e *earlyBytes) takeBack(l *link.Consumer) {
	e.use.Modbus.Requests.TakeBack()
	l.SettleEarly(false)
}

// settle keeps the ticket of an ACCEPT that the use does not decline, and returns the offset from which to send. If
// early bytes may have reached the device in another session, it drops them as a gap.
func (e *earlyBytes) settle(accept session.Accept, isContinued bool, handshake time.Duration) (next uint64) {
	u := e.use
	e.tickets().Note(e.target.Owner, accept, handshake)

	l := e.link
	e.link = nil
	switch {
	case l != u.Link(), isContinued:
	case accept.TakesEarly:
		l.SettleEarly(true)
		return e.sent
	case e.areUntaken(accept):
		e.takeBack(l)
	default:
		u.close(session.CloseError{Code: session.CodeCannotResume}, l.ID)
	}
	return accept.Next
}

// areUntaken reports whether accept proves that no owner has taken the EARLY frames, or ever will.
func (e *earlyBytes) areUntaken(accept session.Accept) bool {
	if !e.open.IsRepeated { // this is the response to the OPEN that they have followed
		return true
	}
	if accept.NeverTookEarly {
		return true
	}

	// The process for which they were meant may have ended before they were sent.
	t := accept.Ticket
	hasRestarted := t != nil && t.Process != e.open.SentAt.Process && e.target.Owner == e.owner
	return hasRestarted && t.Outlasts(time.Since(e.sentAt)+e.use.slept()-e.slept)
}

// save returns Saved.Early for the link l.
func (e *earlyBytes) save(l *link.Consumer) *session.Early {
	if e.link != l {
		return nil
	}
	return &e.open
}

func (e *earlyBytes) restore(open *session.Early, l *link.Consumer) {
	if open != nil {
		e.link, e.open = l, *open
	}
}
