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
	responseTime = 100 * time.Millisecond

	// QUIC waits 25 ms for data that its acknowledgement can join. joinAck lets one more piece come.
	ackJoinWait = 17 * time.Millisecond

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

// batcher decides how long written bytes wait for more.
type batcher struct {
	pace Pace

	waitingSince time.Duration // when the unsent bytes began to wait; 0: they have not waited
	sendAt       time.Duration // when they leave; 0: at once
	lastSent     time.Duration // when bytes last left

	streamSince, lastWrite time.Duration // the first and the last write without a pause of streamPause
	burstSince             time.Duration // the first write without a pause of burstPause
	lastPeerData           time.Duration // when bytes of the peer last came
	peerStreamSince        time.Duration // when they first came without a pause of requestPause
	responseUntil          time.Duration
	exchangeUntil          time.Duration // until then the bytes of a request or answer do not wait for a full line

	// Bytes before offset waitedEnd have waited for up to waited.
	waited    time.Duration
	waitedEnd uint64
}

// SetPace sets what is known of the line.
func (e *End) SetPace(p Pace) {
	p.Gap = min(p.Gap, maxGap)
	e.batch.pace = p
	e.out.isCongested = p.Gap > 0
	e.in.ackSpacing = 0
	if p.Gap > 0 {
		e.in.ackSpacing = max(ackDelay, p.Gap*3/4)
	}
}

// handlePace takes the payload of a PACE frame. Later versions may append fields.
func (e *End) handlePace(payload []byte) {
	if len(payload) >= paceSize {
		e.SetPace(Pace{Gap: time.Duration(binary.BigEndian.Uint32(payload)) * time.Millisecond, Metered: payload[4]&1 != 0})
	}
}

// IsLineFull reports whether the pace has a gap.
func (e *End) IsLineFull() bool { return e.batch.pace.Gap > 0 }

// StopGathering lets the bytes that wait for more leave at the next Output. It reports whether there are any.
func (e *End) StopGathering() (waited bool) {
	waited = e.batch.sendAt != 0
	e.batch.sendAt = 0
	return waited
}

// write accepts bytes, and decides when they leave.
func (e *End) write(now time.Duration, p []byte, ageLimit time.Duration) int {
	b, s := &e.batch, &e.out
	isIdle := s.buffered() == 0
	isFirst := s.next == s.end
	if isIdle && now-e.meter.sampledAt >= sampleInterval {
		e.restartSample(now) // a time of silence says nothing of the line
	}
	n := s.append(now, p, ageLimit)
	if n == 0 {
		return 0
	}
	changesDirection := isIdle && b.lastPeerData >= b.lastWrite // a request after an answer, or the reverse
	isAfterPause := now-b.lastWrite >= streamPause
	if changesDirection && isAfterPause && b.lastPeerData > 0 { // without a pause, both sides stream
		b.exchangeUntil = now + streamAfter
	}
	if changesDirection || isAfterPause {
		b.streamSince = now
	}
	if now-b.lastWrite > burstPause {
		b.burstSince = now
	}
	continuesBurst := now-b.lastWrite <= burstPause && now-b.burstSince <= maxBurst
	// The rest of a command follows its start however old it is, so it must not wait until a cut comes.
	continuesCommand := s.maxStale > 0 && isFirst && continuesBurst
	b.lastWrite = now
	switch {
	case ageLimit > 0 || continuesCommand || s.end-s.next >= fullPacket:
		b.sendAt = 0
	case isFirst:
		b.waitingSince = 0
		b.sendAt = b.sendTime(now, isIdle, s.maxStale)
		if b.sendAt != 0 {
			b.waitingSince = now
		}
	}
	return n
}

// sendTime returns until when a byte that is written now waits; 0: it does not. isIdle: the peer has
// acknowledged everything, so this side has nothing in a queue.
func (b *batcher) sendTime(now time.Duration, isIdle bool, maxStale time.Duration) (at time.Duration) {
	if b.pace.Gap > 0 && !isIdle && now >= b.exchangeUntil {
		at = b.lastSent + b.pace.Gap
	}
	if b.isMeteredStream(now) {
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

func (b *batcher) isMeteredStream(now time.Duration) bool {
	return b.pace.Metered && now-b.streamSince >= streamAfter && now >= b.responseUntil
}

// noteFrame is called after a frame of the peer. QUIC acknowledges each packet by one of its own, unless
// data leaves at that moment. So waiting bytes leave now, if that makes no more packets in the end.
func (e *End) noteFrame(now time.Duration, t Type) {
	e.flight.noteRoundTrip(e.trips.allowed)
	b := &e.batch
	if t == TypeData {
		if now-b.lastPeerData >= requestPause {
			b.responseUntil = now + responseTime
			b.peerStreamSince = now
		}
		e.in.isMeteredStream = b.pace.Metered && now-b.peerStreamSince >= streamAfter
		b.lastPeerData = now
	}
	isSpaced := now-b.lastSent >= b.pace.Gap/2 || e.out.base == e.out.next
	// If both sides stream, each would answer the other's packet at once.
	isDuplex := now-b.lastPeerData < requestPause && now >= b.responseUntil
	isTooSoon := b.pace.Metered && isDuplex && now-b.lastSent < meteredWait/2
	switch {
	case !isSpaced, isTooSoon:
	case b.pace.Gap == 0:
		b.sendAt = min(b.sendAt, now+ackJoinWait)
	default:
		b.sendAt = 0
	}
}

// isBatching reports whether bytes wait for gather.until. ACKs and PINGs that are due by time wait with them.
func (e *End) isBatching() bool {
	if e.batch.sendAt == 0 || e.out.next >= e.sendLimit() {
		return false
	}
	hasUrgentFrame := e.pongDue || e.pingWanted || e.in.delivered-e.in.acked >= e.in.ackThreshold
	return !hasUrgentFrame
}

// isHeldBack reports whether nothing leaves now.
func (e *End) isHeldBack(now time.Duration) bool { return now < e.batch.sendAt && e.isBatching() }

// prepareSend is called before unsent bytes leave. It drops those that have become stale behind a full line.
func (e *End) prepareSend(now time.Duration) {
	b, s := &e.batch, &e.out
	if b.waitingSince != 0 {
		b.waited = max(e.batchingDelay(), min(now-b.waitingSince, maxGap))
		b.waitedEnd = s.end
	}
	if (b.pace.Gap > 0 || b.waitingSince != 0) && s.hasStale(now) {
		e.dropped += uint64(s.expire(now, s.next))
	}
	b.waitingSince = 0
	b.sendAt = 0
	b.lastSent = now
}

// batchingDelay is how much earlier a silent stream is given up, because bytes with an age limit have waited
// before they left. So gathering does not let them arrive older after an outage.
func (e *End) batchingDelay() time.Duration {
	if e.out.maxStale == 0 || e.out.base >= e.batch.waitedEnd {
		return 0
	}
	return e.batch.waited
}
