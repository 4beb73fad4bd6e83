package session

import (
	"encoding/binary"
	"time"
)

// These constants control the batching of small writes; see the package comment.
const (
	// Data counts as continuous once it has flowed for streamAfter without a pause of streamPause. On a
	// metered link, continuous data is batched for meteredWait. On a congested link, a request or
	// response is exempt from batching for its first streamAfter.
	meteredWait = 100 * time.Millisecond
	streamAfter = time.Second
	streamPause = 50 * time.Millisecond
	// Data that the peer sends after a pause of requestPause counts as a request. Bytes written within
	// responseTime after that may be the response, so they are exempt from batching for a metered link.
	requestPause = 250 * time.Millisecond
	responseTime = 100 * time.Millisecond

	// ackJoinWait is how long a batch may still wait after a frame has arrived. QUIC delays its
	// acknowledgement by 25 ms, so the batch can collect one more write and still share that packet.
	ackJoinWait = 17 * time.Millisecond

	// fullPacket is the size at which a batch is sent without further waiting. It leaves room for one
	// more write within the 1024 bytes that the mesh sends as one datagram on every path.
	fullPacket = 800
	// maxGap is the upper limit of Pace.Gap.
	maxGap = time.Second
)

// Pace describes the network link to the peer. The zero value is an uncongested, unmetered link.
type Pace struct {
	Gap     time.Duration // time to leave between small packets; 0 unless the link is congested
	Metered bool          // the link is paid for by the byte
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

// batcher decides how long written bytes wait so that they can be sent together with later ones.
type batcher struct {
	pace Pace

	waitingSince time.Duration // when the current batch began to wait; 0 if it has not waited
	sendAt       time.Duration // when the current batch is sent; 0 means immediately
	lastSent     time.Duration // when bytes were last sent

	// streamSince is when this side began to write continuously, and lastWrite is its latest write.
	streamSince, lastWrite time.Duration
	burstSince             time.Duration // when the current burst began
	lastPeerData           time.Duration // when the last DATA frame arrived
	peerStreamSince        time.Duration // when the peer began to send without a pause of requestPause
	responseUntil          time.Duration // writes before this time are not batched for a metered link
	exchangeUntil          time.Duration // writes before this time are not batched for a congested link

	// waited is the longest time that the bytes before offset waitedEnd spent in a batch. See delay.
	waited    time.Duration
	waitedEnd uint64
}

// restart forgets the batches of the previous stream.
func (b *batcher) restart() {
	b.waitingSince = 0
	b.sendAt = 0
	b.waitedEnd = 0
}

// SetPace tells the End whether the link is congested or metered.
func (e *End) SetPace(p Pace) {
	p.Gap = min(p.Gap, maxGap)
	e.batcher.pace = p
	e.out.isCongested = p.Gap > 0
	e.in.ackSpacing = 0
	if p.Gap > 0 {
		e.in.ackSpacing = max(AckDelay, p.Gap*3/4)
	}
}

// handlePace applies a PACE frame. It ignores extra payload bytes, so that later versions can append
// fields.
func (e *End) handlePace(payload []byte) {
	if len(payload) >= paceSize {
		e.SetPace(Pace{Gap: time.Duration(binary.BigEndian.Uint32(payload)) * time.Millisecond, Metered: payload[4]&1 != 0})
	}
}

// IsLineFull reports whether the network link is congested, which means that Pace.Gap is not 0.
func (b *batcher) IsLineFull() bool { return b.pace.Gap > 0 }

// StopGathering makes the next Output send the current batch. It reports whether a batch was waiting.
func (b *batcher) StopGathering() (waited bool) {
	waited = b.sendAt != 0
	b.sendAt = 0
	return waited
}

// write buffers p, and decides when the unsent bytes are sent. It returns how many bytes it accepted.
func (e *End) write(now time.Duration, p []byte, ageLimit time.Duration, from origin) int {
	s := &e.out
	isIdle := e.UnacknowledgedBytes() == 0 // a control, such as a fence, often precedes a request or response
	isFirst := s.next == s.end             // no earlier bytes are waiting to be sent
	if s.buffered() == 0 && now-e.shortfallMeter.sampledAt >= sampleInterval {
		e.shortfallMeter.restartSample(now, &e.out, e.dater.dropped) // an idle period says nothing about the link's capacity
	}

	n := s.append(now, p, ageLimit, from)
	if n == 0 {
		return 0
	}

	isUrgent := ageLimit > 0 || e.stop.isStopping || s.end-s.next >= fullPacket
	e.batcher.noteWrite(now, e.CommandLimit(), isIdle, isFirst, isUrgent)
	return n
}

// noteWrite decides when the unsent bytes are sent, after a write. isIdle means that the peer had acknowledged all earlier
// bytes, and isFirst that all of them had been sent. An urgent write ends the batch.
func (b *batcher) noteWrite(now, maxStale time.Duration, isIdle, isFirst, isUrgent bool) {
	changesDirection := isIdle && b.lastPeerData >= b.lastWrite // a request follows a response, or the reverse
	isAfterPause := now-b.lastWrite >= streamPause
	if changesDirection && isAfterPause && b.lastPeerData > 0 { // without a pause, both sides are sending continuously
		b.exchangeUntil = now + streamAfter
	}
	if changesDirection || isAfterPause {
		b.streamSince = now
	}
	if now-b.lastWrite > BurstPause {
		b.burstSince = now
	}

	continuesBurst := now-b.lastWrite <= BurstPause && now-b.burstSince <= MaxBurst
	// Once the start of a command has been sent, send the rest immediately. If it waited and the stream broke, the
	// command would be torn or late.
	continuesCommand := maxStale > 0 && isFirst && continuesBurst
	b.lastWrite = now

	switch {
	case isUrgent || continuesCommand:
		b.sendAt = 0
	case isFirst:
		b.waitingSince = 0
		b.sendAt = b.sendTime(now, isIdle, maxStale)
		if b.sendAt != 0 {
			b.waitingSince = now
		}
	}
}

// sendTime returns when a batch that starts now should be sent, or 0 to send it immediately. isIdle
// means that the peer has acknowledged all earlier bytes, so this side has at most controls in the link's queue.
func (b *batcher) sendTime(now time.Duration, isIdle bool, maxStale time.Duration) (at time.Duration) {
	if b.pace.Gap > 0 && !isIdle && now >= b.exchangeUntil {
		at = b.lastSent + b.pace.Gap
	}
	if b.isMeteredStream(now) {
		at = max(at, now+meteredWait)
	}
	if maxStale > 0 {
		at = min(at, now+maxStale/2) // batching alone must not make bytes stale
	}
	if at <= now {
		return 0
	}
	return at
}

func (b *batcher) isMeteredStream(now time.Duration) bool {
	return b.pace.Metered && now-b.streamSince >= streamAfter && now >= b.responseUntil
}

// noteFrame updates the batching state after a frame has arrived. QUIC acknowledges the peer's packet
// with a packet of its own, unless it can add the acknowledgement to outgoing data. So noteFrame sends
// the current batch early, as long as that does not increase the total number of packets.
func (b *batcher) noteFrame(now time.Duration, t Type, s *sender, r *receiver) {
	if t == TypeData {
		if now-b.lastPeerData >= requestPause {
			b.responseUntil = now + responseTime
			b.peerStreamSince = now
		}
		r.isMeteredStream = b.pace.Metered && now-b.peerStreamSince >= streamAfter
		b.lastPeerData = now
	}

	isSpaced := now-b.lastSent >= b.pace.Gap/2 || s.base == s.next
	// If both sides send continuously, each packet would trigger an immediate packet from the other
	// side, and nothing would be batched.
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

// isBatching reports whether unsent bytes are waiting for batcher.sendAt. ACKs and PINGs whose timers
// expire wait with them. A PONG, a requested PING, or an ACK for ackThreshold bytes ends the wait.
func (e *End) isBatching() bool {
	if e.batcher.sendAt == 0 || e.out.next >= e.sendLimit() {
		return false
	}
	hasUrgentFrame := e.liveness.pongDue || e.liveness.pingWanted || e.clockReporter.isDue || e.in.delivered-e.in.acked >= e.in.ackThreshold
	return !hasUrgentFrame
}

// isHeldBack reports whether batching prevents all output at this time.
func (e *End) isHeldBack(now time.Duration) bool { return now < e.batcher.sendAt && e.isBatching() }

// prepareSend ends the current batch, just before its bytes are sent. It drops bytes that became stale
// in the batch or while waiting for a congested link, unless the session has dates.
func (b *batcher) prepareSend(now time.Duration, s *sender, hasDates bool) {
	if b.waitingSince != 0 {
		b.waited = max(b.delay(s), min(now-b.waitingSince, maxGap))
		b.waitedEnd = s.end
	}
	if (b.pace.Gap > 0 || b.waitingSince != 0) && !hasDates && s.hasStale(now) {
		s.expire(now, s.next)
	}
	b.waitingSince = 0
	b.sendAt = 0
	b.lastSent = now
}

// delay returns how long unacknowledged bytes waited in a batch, or 0 without max_stale. A
// silent stream is abandoned that much earlier. Batching then does not increase the age at which bytes
// can still arrive after an outage.
func (b *batcher) delay(s *sender) time.Duration {
	if s.maxStale == 0 || s.base >= b.waitedEnd {
		return 0
	}
	return b.waited
}
