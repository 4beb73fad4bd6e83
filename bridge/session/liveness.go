package session

import (
	"errors"
	"time"
)

// These timeouts detect a broken stream. A serial port may be idle for hours, so silence alone does not
// mean that the path is broken, and an End probes it with PINGs. An End waits one round trip longer than
// DeadAfter and UnackedDeadAfter. It must not wait any longer, because an open stream can still deliver
// an old command. flight.go has the exceptions for bytes without an age limit.
const (
	// PingAfter is how long the peer may be silent before an End sends a PING. The PING and its PONG
	// restart this timer at both ends. See also SetPingAfter.
	PingAfter = 2 * time.Second
	// DeadAfter is how long the peer may be silent before an End abandons the stream. It leaves time for
	// a second PING, in case the first PING or its PONG is lost.
	DeadAfter = 3 * PingAfter

	// UnackedPingAfter and UnackedDeadAfter apply instead while there are unacknowledged bytes, because
	// a program may be waiting for the device's response. A device that accepts no bytes does not cause
	// a timeout, since its owner still responds to PINGs.
	UnackedPingAfter = 500 * time.Millisecond
	UnackedDeadAfter = 4 * UnackedPingAfter
)

// ErrSilent is returned by Check when nothing was received for DeadAfter (or UnackedDeadAfter) plus one
// round trip.
var ErrSilent = errors.New("nothing heard from the peer")

// Times for idle sessions whose two sides agree on a ping interval; see the package comment.
const (
	// RestPing is the normal idle ping interval. It is short enough to keep a NAT mapping alive.
	RestPing = 10 * time.Second
	// MeteredPing is the idle ping interval if either side is on a metered link. Linux connection
	// tracking keeps an idle flow for at least 30 s.
	MeteredPing = 25 * time.Second
	// MeteredHold is the minimum hold time on a metered link. An idle side notices an outage only after
	// MeteredPing, and the session must still exist then.
	MeteredHold = 45 * time.Second
	// TurnPause is the shortest pause that ends a program's turn at a printer; see CloseError.TurnMillis.
	TurnPause = 10 * time.Second
	// PlaceKept is how long a consumer's host keeps its place in the queue; see CloseError.KeepsPlace.
	PlaceKept = 15 * time.Minute
	// OwnerLag is how much longer than the consumer the owner waits before it sends a PING. Without it,
	// both sides would send a PING at the same time.
	OwnerLag = time.Second
)

// AgreedPing returns the idle ping interval. millis is the peer's Open.PingMillis or Accept.PingMillis,
// and longest is this side's upper limit. The result is 0 if the peer sent no interval.
func AgreedPing(millis uint64, longest time.Duration) time.Duration {
	if millis == 0 {
		return 0
	}
	return max(PingAfter, time.Duration(min(millis, uint64(longest.Milliseconds())))*time.Millisecond)
}

// liveness decides whether the current stream is alive. It sends PINGs and PONGs, measures the round trip, and knows
// how long the peer has been silent.
type liveness struct {
	connected              bool // there is a stream
	lastReceived, lastPing time.Duration
	trips                  roundTrips
	// awaitsAck is true while the peer has not acknowledged everything. awaitsAckSince is the time of
	// the Output call that first saw this.
	awaitsAck      bool
	awaitsAckSince time.Duration
	pongToken      uint64 // token for the next PONG, valid if pongDue is set
	pongDue        bool
	pingWanted     bool          // the next Output must send a PING
	extraIdle      time.Duration // time added to PingAfter and DeadAfter; see SetPingAfter
	// verifying is true from a call of Verify, at verifyingSince, until the next frame arrives.
	verifying      bool
	verifyingSince time.Duration
}

// connect starts the timers for a new stream.
func (l *liveness) connect(now time.Duration) {
	l.connected = true
	l.lastReceived = now
	l.lastPing = now
	l.awaitsAck = false
	l.verifying = false
	l.pongDue = false
	l.trips.lastMatched = l.trips.token
}

// Disconnect stops using a broken stream. Until the next Connect, the End buffers written bytes and
// sends nothing.
func (l *liveness) Disconnect() { l.connected = false }

// Ping makes the next Output send a PING, to measure RoundTrip.
func (l *liveness) Ping() { l.pingWanted = true }

// SetPingAfter sets how long the peer may be silent before the End sends a PING. The minimum is
// PingAfter. If the silence lasts for another DeadAfter - PingAfter, the End abandons the stream.
func (l *liveness) SetPingAfter(d time.Duration) { l.extraIdle = max(0, d-PingAfter) }

// Verify checks that the stream is alive. The next Output sends a PING, and Check fails unless a frame
// arrives within UnackedDeadAfter plus one round trip.
func (l *liveness) Verify(now time.Duration) {
	if l.connected && !l.verifying {
		l.verifying = true
		l.verifyingSince = now
		l.pingWanted = true
	}
}

// Unverified returns how long ago Verify was called, or 0 if a frame has arrived since.
func (l *liveness) Unverified(now time.Duration) time.Duration {
	if !l.verifying {
		return 0
	}
	return now - l.verifyingSince
}

// noteFrame records that a frame has arrived.
func (l *liveness) noteFrame(now time.Duration) {
	l.lastReceived = now
	l.verifying = false
}

// awaitAck starts the wait for an ACK, unless it has already begun.
func (l *liveness) awaitAck(now time.Duration) {
	if !l.awaitsAck {
		l.awaitsAck = true
		l.awaitsAckSince = now
	}
}

// noteAck records an ACK. isNew means that it has acknowledged more offsets, and isComplete that none are left.
func (l *liveness) noteAck(now time.Duration, isNew, isComplete bool) {
	if l.awaitsAck && isNew {
		l.trips.lowerTo(now - l.awaitsAckSince)
	}
	l.awaitsAck = l.awaitsAck && !isComplete
}

// handlePing makes the next Output respond to a PING.
func (l *liveness) handlePing(payload []byte) {
	l.pongToken, _ = split(payload)
	l.pongDue = true
}

// appendPings appends a PONG and a PING if they are due. wantsClock means that dated frames are being sent, which
// need a recent reading of the owner's clock.
func (l *liveness) appendPings(now time.Duration, dst []byte, wantsClock bool) []byte {
	if l.pongDue {
		l.pongDue = false
		dst = appendNumber(dst, TypePong, l.pongToken)
	}

	needsClock := wantsClock && now-l.lastPing >= clockPingInterval
	if needsClock || now >= l.pingAt() {
		l.lastPing = now
		l.pingWanted = false
		dst = appendNumber(dst, TypePing, l.trips.ping(now))
	}
	return dst
}

// pingAt returns when the next PING is due.
func (l *liveness) pingAt() time.Duration {
	if l.pingWanted {
		return 0
	}
	quiet := max(l.lastReceived, l.lastPing)
	at := quiet + PingAfter
	if l.lastPing <= l.lastReceived { // repeat an unanswered PING without the extra idle time
		at += l.extraIdle
	}
	if l.awaitsAck {
		return min(at, max(quiet, l.awaitsAckSince)+l.unackedPingAfter())
	}
	return at
}

// unackedPingAfter returns the ping interval while there are unacknowledged bytes. The interval is
// longer on a slow path, which may be congested. The first PONG can still arrive well before the stream
// is abandoned.
func (l *liveness) unackedPingAfter() time.Duration {
	return min(max(l.trips.allowed, UnackedPingAfter), UnackedDeadAfter/2)
}

// deadAt returns when the stream must be abandoned, unless a frame arrives before then. batchingDelay shortens
// the wait for an ACK, and lossAllowance lengthens it.
func (l *liveness) deadAt(batchingDelay, lossAllowance time.Duration) time.Duration {
	at := l.lastReceived + DeadAfter + l.extraIdle
	if l.verifying {
		at = min(at, l.verifyingSince+UnackedDeadAfter)
	}
	if l.awaitsAck {
		at = min(at, max(l.lastReceived-batchingDelay, l.awaitsAckSince)+UnackedDeadAfter+lossAllowance)
	}
	return at + l.trips.allowed
}

// Stalled returns how long this side has been waiting for the peer, on the current or the last stream.
// The wait begins when bytes need an ACK, or when an idle PING becomes due.
func (l *liveness) Stalled(now time.Duration) time.Duration {
	since := l.lastReceived + PingAfter + l.extraIdle
	if l.awaitsAck {
		since = min(since, max(l.awaitsAckSince, l.lastReceived))
	}
	return max(0, now-since)
}

// Silence returns the time since this side last received a frame or connected a stream. Before the first
// stream, it returns the age of the session.
func (l *liveness) Silence(now time.Duration) time.Duration { return now - l.lastReceived }

// RoundTrip returns the latest round trip measured with a PING, or 0 if there is none yet. While data
// flows, no PINGs are sent unless the caller calls Ping.
func (l *liveness) RoundTrip() time.Duration { return l.trips.measured }

// SetRoundTrip sets the round trip that is added to deadlines, until the next PONG replaces it. Call it
// if the stream's transport measures the round trip more often than the End does.
func (l *liveness) SetRoundTrip(d time.Duration) { l.trips.allowed = min(max(d, 0), MaxRoundTrip) }

// MaxRoundTrip is the longest round trip that is added to a deadline. It keeps a peer from extending the
// deadlines without limit by responding late.
const MaxRoundTrip = 10 * time.Second

// keptPings is how many recent PINGs an End can match with their PONGs. It covers MaxRoundTrip when
// PINGs are sent every UnackedPingAfter.
const keptPings = uint64(MaxRoundTrip / UnackedPingAfter)

// roundTrips measures the round-trip time with PINGs. On a slow path, several PINGs can be in flight.
type roundTrips struct {
	token       uint64                   // token of the last PING sent
	lastMatched uint64                   // PONGs with this token or a lower one are ignored
	sentAt      [keptPings]time.Duration // send time of each PING, indexed by token % keptPings
	measured    time.Duration            // round trip of the last PING that got a PONG
	allowed     time.Duration            // round trip that is added to deadlines
}

// ping records that a PING is sent now, and returns its token.
func (r *roundTrips) ping(now time.Duration) uint64 {
	r.token++
	r.sentAt[r.token%keptPings] = now
	return r.token
}

// pong updates the round trip from a PONG. It returns false for a token that is old or unknown.
func (r *roundTrips) pong(now time.Duration, token uint64) bool {
	if token <= r.lastMatched || token > r.token || r.token-token >= keptPings {
		return false
	}
	r.lastMatched = token
	r.measured = now - r.sentAt[token%keptPings]
	r.allowed = min(r.measured, MaxRoundTrip)
	return true
}

// lowerTo lowers the allowed round trip to d, which is how long an ACK took. No PINGs are sent while
// data flows, so only ACKs can show that a path has become fast again.
func (r *roundTrips) lowerTo(d time.Duration) { r.allowed = min(r.allowed, d) }
