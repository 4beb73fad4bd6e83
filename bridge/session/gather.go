package session

import (
	"encoding/binary"
	"time"
)

// When bytes wait for one another; see the package comment.
const (
	// On a metered line, bytes wait for meteredWait if their stream has run for streamAfter without a
	// pause of streamPause. On a full line, an answer becomes a stream after streamAfter.
	meteredWait = 100 * time.Millisecond
	streamAfter = time.Second
	streamPause = 50 * time.Millisecond
	// Bytes of the peer after a pause of requestPause are a request. What is written within answerTime
	// after it may be the answer, and does not wait for a metered line.
	requestPause = 250 * time.Millisecond
	answerTime   = 100 * time.Millisecond

	// QUIC waits 25 ms for data that its acknowledgement can join. joinAck lets one more piece come.
	joinAck = 17 * time.Millisecond

	// fullPacket bytes do not wait for more. With the next write, they still fit into the 1024 bytes
	// that the mesh sends as one datagram on every path.
	fullPacket = 800
	// maxGap bounds Pace.Gap.
	maxGap = time.Second
)

// Pace is what a sender knows of the line to its peer. The zero value is a free line.
type Pace struct {
	Gap     time.Duration // the line is full, and small packets should be that far apart
	Metered bool          // the line is paid by the byte
}

// paceSize is the size of the payload of a PACE frame.
const paceSize = 4 + 1

// AppendPace appends a PACE frame.
func AppendPace(dst []byte, p Pace) []byte {
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typePace, paceSize), uint32(p.Gap.Milliseconds()))
	if p.Metered {
		return append(dst, 1)
	}
	return append(dst, 0)
}

// gatherer decides how long written bytes wait for more.
type gatherer struct {
	pace Pace

	since time.Duration // when the unsent bytes began to wait; 0: they have not waited
	until time.Duration // when they leave; 0: at once
	sent  time.Duration // when bytes last left

	streamSince, wrote time.Duration // the first and the last write without a pause of streamPause
	burstSince         time.Duration // the first write without a pause of burstPause
	received           time.Duration // when bytes of the peer last came
	peerSince          time.Duration // when they first came without a pause of requestPause
	answerUntil        time.Duration
	turnUntil          time.Duration // until then the bytes of a request or answer do not wait for a full line

	// Bytes before offset waitedEnd have waited for up to waited.
	waited    time.Duration
	waitedEnd uint64
}

// SetPace sets what is known of the line.
func (e *End) SetPace(p Pace) {
	p.Gap = min(p.Gap, maxGap)
	e.gather.pace, e.out.small = p, p.Gap > 0
	e.in.spacing = 0
	if p.Gap > 0 {
		e.in.spacing = max(ackDelay, p.Gap*3/4)
	}
}

// takePace takes the payload of a PACE frame. Later versions may append fields.
func (e *End) takePace(payload []byte) {
	if len(payload) >= paceSize {
		e.SetPace(Pace{Gap: time.Duration(binary.BigEndian.Uint32(payload)) * time.Millisecond, Metered: payload[4]&1 != 0})
	}
}

// IsLineFull reports whether the pace has a gap.
func (e *End) IsLineFull() bool { return e.gather.pace.Gap > 0 }

// StopGathering lets the bytes that wait for more leave at the next Output. It reports whether there are any.
func (e *End) StopGathering() (waited bool) {
	waited, e.gather.until = e.gather.until != 0, 0
	return waited
}

// write accepts bytes, and decides when they leave.
func (e *End) write(now time.Duration, p []byte, patience time.Duration) int {
	g, s := &e.gather, &e.out
	isIdle, isFirst := s.kept() == 0, s.next == s.end
	if isIdle && now-e.thin.looked >= thinLook {
		e.restartLook(now) // a time of silence says nothing of the line
	}
	n := s.append(now, p, patience)
	if n == 0 {
		return 0
	}
	isTurn := isIdle && g.received >= g.wrote // a request after an answer, or the reverse
	isAfterPause := now-g.wrote >= streamPause
	if isTurn && isAfterPause && g.received > 0 { // without a pause, both sides stream
		g.turnUntil = now + streamAfter
	}
	if isTurn || isAfterPause {
		g.streamSince = now
	}
	if now-g.wrote > burstPause {
		g.burstSince = now
	}
	// The rest of a command follows its start however old it is, so it must not wait until a cut comes.
	isRest := s.maxStale > 0 && isFirst && now-g.wrote <= burstPause && now-g.burstSince <= maxBurst
	g.wrote = now
	switch {
	case patience > 0 || isRest || s.end-s.next >= fullPacket:
		g.until = 0
	case isFirst:
		g.since, g.until = 0, g.leavesAt(now, isIdle, s.maxStale)
		if g.until != 0 {
			g.since = now
		}
	}
	return n
}

// leavesAt returns until when a byte that is written now waits; 0: it does not. isIdle: the peer has
// acknowledged everything, so this side has nothing in a queue.
func (g *gatherer) leavesAt(now time.Duration, isIdle bool, maxStale time.Duration) (at time.Duration) {
	if g.pace.Gap > 0 && !isIdle && now >= g.turnUntil {
		at = g.sent + g.pace.Gap
	}
	if g.isMeteredStream(now) {
		at = max(at, now+meteredWait)
	}
	if maxStale > 0 {
		at = min(at, now+maxStale/2) // waiting alone makes no byte stale
	}
	if at <= now {
		return 0
	}
	return at
}

func (g *gatherer) isMeteredStream(now time.Duration) bool {
	return g.pace.Metered && now-g.streamSince >= streamAfter && now >= g.answerUntil
}

// noteFrame is called after a frame of the peer. QUIC acknowledges each packet by one of its own, unless
// data leaves at that moment. So waiting bytes leave now, if that makes no more packets in the end.
func (e *End) noteFrame(now time.Duration, t Type) {
	e.flight.measure(e.trips.allowed)
	g := &e.gather
	if t == TypeData {
		if now-g.received >= requestPause {
			g.answerUntil, g.peerSince = now+answerTime, now
		}
		e.in.isSparing = g.pace.Metered && now-g.peerSince >= streamAfter
		g.received = now
	}
	isSpaced := now-g.sent >= g.pace.Gap/2 || e.out.base == e.out.next
	// If both sides stream, each would answer the other's packet at once.
	isDuplex := now-g.received < requestPause && now >= g.answerUntil
	switch {
	case !isSpaced, g.pace.Metered && isDuplex && now-g.sent < meteredWait/2:
	case g.pace.Gap == 0:
		g.until = min(g.until, now+joinAck)
	default:
		g.until = 0
	}
}

// isWaiting reports whether bytes wait for gather.until. ACKs and PINGs that are due by time wait with them.
func (e *End) isWaiting() bool {
	return e.gather.until != 0 && e.out.next < e.sendLimit() && !e.pongDue && !e.pingWanted &&
		e.in.delivered-e.in.acked < e.in.ackAfter
}

// holds reports whether nothing leaves now.
func (e *End) holds(now time.Duration) bool { return now < e.gather.until && e.isWaiting() }

// release is called before unsent bytes leave. It drops those that have become stale behind a full line.
func (e *End) release(now time.Duration) {
	g, s := &e.gather, &e.out
	if g.since != 0 {
		g.waited, g.waitedEnd = max(e.headStart(), min(now-g.since, maxGap)), s.end
	}
	if (g.pace.Gap > 0 || g.since != 0) && s.hasStale(now) {
		e.dropped += uint64(s.expire(now, s.next))
	}
	g.since, g.until, g.sent = 0, 0, now
}

// headStart is how much earlier a silent stream is given up, because bytes with an age limit have waited
// before they left. So gathering does not let them arrive older after an outage.
func (e *End) headStart() time.Duration {
	if e.out.maxStale == 0 || e.out.base >= e.gather.waitedEnd {
		return 0
	}
	return e.gather.waited
}
