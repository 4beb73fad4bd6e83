package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// thinkTime is how long a client still counts as waiting after it got a response. Its next request is probably
	// in transit during that time.
	thinkTime = 250 * time.Millisecond
	// writeLead is how long before its deadline a write stops yielding to other requests.
	writeLead = 100 * time.Millisecond
	// maxOvertakeTime is how long consecutive writes may delay a read.
	maxOvertakeTime = 300 * time.Millisecond
	// minPatience is the least time that a unit that is down gets to begin its response.
	minPatience = 40 * time.Millisecond
)

// servedClient is a client that has recently received a response.
type servedClient[C comparable] struct {
	client client[C]
	until  time.Duration // time of the response plus thinkTime
}

// schedule decides which request is sent next, and how long the bus waits for its response.
type schedule[C comparable] struct {
	queue[C]
	units        units
	served       [2]servedClient[C] // the two clients that were served most recently, the latest first
	lastWasWrite bool               // the last request was a write
}

func (s *schedule[C]) unitOf(e *entry[C]) *unit { return &s.units.all[e.Frame[0]] }

// noteServed records that a client has received a response.
func (s *schedule[C]) noteServed(now time.Duration, c client[C]) {
	if s.served[0].client != c {
		s.served[1] = s.served[0]
	}
	s.served[0] = servedClient[C]{c, now + thinkTime}
}

// next returns the request to send now. If no request is ready, wake is the time at which one may be.
func (s *schedule[C]) next(now time.Duration, c Config, w Wire) (_ *entry[C], wake time.Duration) {
	othersWait := slices.ContainsFunc(s.waiting, func(e *entry[C]) bool { return !s.unitOf(e).isDown() })
	ready, wake := s.ready(now, func(e *entry[C]) time.Duration {
		at := w.FreeAt(now, e.Frame)
		if !e.isRead || !s.unitOf(e).isDown() {
			return at
		}

		share := s.units.readAt(e.Frame[0])
		other := s.served[0]
		if other.client == e.client() {
			other = s.served[1]
		}
		if !othersWait {
			share = min(share, other.until)
		}
		return max(at, share)
	})

	read := nextRead(ready)
	for i, write := range ready {
		if write.isRead {
			continue
		}

		own := slices.IndexFunc(ready[:i], func(e *entry[C]) bool { return e.client() == write.client() })
		switch {
		case own >= 0 && s.hasTimeFor(now, c, write, ready[own]):
			// A write to a server may wait for seconds. Its client's backlog of reads must not block all others that long.
			isOverdue := c.Server && now >= read.queuedAt+maxOvertakeTime
			if isOverdue && s.hasTimeFor(now+s.expectedDuration(c, ready[own]), c, write, read) {
				continue
			}
			return ready[own], wake
		case read == nil || !s.hasTimeFor(now, c, write, read):
			return write, wake
		case now < s.unitOf(write).nextWrite: // repeated writes to a dead unit let reads go first
		case s.lastWasWrite && now >= read.queuedAt+maxOvertakeTime:
		default:
			return write, wake
		}
	}
	return read, wake
}

// expiresAt returns when a queued request expires. A read with Request.Hurry expires at that time if its unit is
// down and will not be polled before then.
func (s *schedule[C]) expiresAt(e *entry[C]) time.Duration {
	u := s.unitOf(e)
	isHurriedRead := e.Hurry > 0 && e.isRead
	if isHurriedRead && u.isDown() && u.nextRead > e.Hurry {
		return min(e.Hurry, e.Until)
	}
	return e.Until
}

// hasTimeFor reports whether a write can still meet its deadline if the read is sent first.
func (s *schedule[C]) hasTimeFor(now time.Duration, c Config, write, read *entry[C]) bool {
	return now+s.expectedDuration(c, read)+writeLead < write.Until
}

// expectedDuration returns the expected time from the start of a request to the end of its response.
func (s *schedule[C]) expectedDuration(c Config, e *entry[C]) time.Duration {
	return s.unitOf(e).expectedResponseTime(c.ResponseTimeout()) + c.WireTime(len(e.Frame)+ExpectedResponseSize(e.Frame))
}

// mayOvertake reports whether e may be sent to a server without waiting for the abandoned read in flight.
//
// Only a unit's first unanswered read is overtaken, so that requests do not pile up at a stalled server. If the
// server does not echo transaction numbers, overtaking requires a reconnect. That gains nothing for a read whose
// response looks the same, because such a read would be delayed anyway.
func (s *schedule[C]) mayOvertake(w Wire, e, current *entry[C]) bool {
	u := s.unitOf(current)
	a, b := e.Frame, current.Frame
	looksAlike := bytes.HasPrefix(a, b[:2]) && ExpectedResponseSize(a) == ExpectedResponseSize(b) && !bytes.Equal(a, b)
	server, isServer := w.(*ServerWire)
	isAbandonedRead := current.isAbandoned && current.isRead
	isFirstMiss := u.hasResponded && u.misses == 0
	if !isServer || !isAbandonedRead || !isFirstMiss {
		return false
	}
	return !server.LacksNumbers() || !looksAlike
}

// giveUpAt returns when the bus stops waiting for the response to current, which was transmitted at transmittedAt.
// That is normally at its timeout. It is earlier if the response is no longer expected, and either another request
// needs the bus or Request.Hurry applies.
func (s *schedule[C]) giveUpAt(c Config, w Wire, current *entry[C], transmittedAt time.Duration) time.Duration {
	at := transmittedAt + c.WireTime(len(current.Frame)) + c.ResponseTimeout()
	expected := transmittedAt + s.expectedDuration(c, current)
	u := s.unitOf(current)
	mayHurry := current.Hurry > 0 && !u.needsFullTimeout
	wasSentPromptly := transmittedAt <= current.queuedAt+writeLead
	if mayHurry && (u.isDown() || wasSentPromptly) {
		at = min(at, max(expected, current.Hurry))
	}

	yieldsToWrites := u.isDown() || (u.misses > 0 && !c.Server)
	for _, e := range s.waiting {
		switch {
		case !e.isRead && yieldsToWrites:
			at = min(at, expected, max(e.Until-writeLead, transmittedAt+c.WireTime(len(current.Frame))))
		case u.isDown() && !u.needsFullTimeout && !s.unitOf(e).isDown():
			at = min(at, expected)
			if !c.Server && current.isRead && e.replaces(current) { // its program has stopped waiting
				at = min(at, transmittedAt+max(e.queuedAt-current.queuedAt, c.WireTime(len(current.Frame))+minPatience))
			}
		case s.mayOvertake(w, e, current): // wait for older responses first: two pending ones could not be told apart
			settled := w.SettledAt()
			if server, isServer := w.(*ServerWire); isServer && e.isRead {
				settled = server.readsOvertakeAt()
			}
			at = min(at, max(expected, settled))
		case c.Server:
		case e.replaces(current):
			at = min(at, expected)
		case !e.isRead && (current.isRead || !u.hasResponded): // a working unit gets its full timeout for a write, which can be slow
			at = min(at, max(expected, e.Until-writeLead))
		}
	}
	return at
}
