package plane

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// This file works around a fault of quic-go v0.67. When the round trip jumps while both sides wait for an
// acknowledgement, they can probe each other for ever. QueueProbePacket forgets a packet when it probes, so
// its acknowledgement measures no round trip. The pause between probes does not grow either: receivedAck resets
// ptoCount at any newly acknowledged packet, even one that has asked for no acknowledgement. After a jump from
// 20 to 600 ms, an idle session then costs 140 kbit/s.
//
// If one side is silent for a few round trips, both pauses grow beyond the round trip, and the loop ends.
//
// Delete this file and StreamMoved when the quic-go of the oldest supported member resets ptoCount only for a packet
// that has asked for an acknowledgement.
const (
	// A loop has loopRounds rounds, at most loopRoundGap apart, while no stream reads or writes. In a round,
	// two packets leave in a row, as probes do, and then one arrives.
	loopRounds, loopRoundGap = 6, 4 * time.Second
	// The silence doubles from firstSilence to maxSilence, as long as the loop is back within loopBackWithin.
	firstSilence, maxSilence, loopRecursWithin = time.Second, 8 * time.Second, 15 * time.Second

	// longHeader is set in the first byte of the packets of a handshake.
	longHeader = 0x80
)

// probeLoop finds such a loop with a member, and ends it.
type probeLoop struct {
	activeWrites     int // under way
	sentSinceArrival int // packets that have left since the last arrival
	rounds           int
	lastRoundAt      time.Duration

	silence, silentUntil time.Duration
}

// StreamMoved notes that a stream with a member has carried bytes, which ends a silence. writes is 1 at the
// start of a write, -1 at its end, and 0 after a read.
func (p *Plane) StreamMoved(id identity.NodeID, writes int) {
	p.members.update(id, func(m *member) {
		l := &m.loop
		l.activeWrites = max(0, l.activeWrites+writes)
		l.sentSinceArrival = 0
		l.rounds = 0
		if l.silence > 0 {
			l.silentUntil = min(l.silentUntil, p.members.now())
		}
	})
}

// shouldDrop reports whether a QUIC packet must not leave.
func (l *probeLoop) shouldDrop(now time.Duration, packet []byte) bool {
	if len(packet) == 0 || packet[0]&longHeader != 0 {
		return false
	}
	if now < l.silentUntil {
		return true
	}
	l.sentSinceArrival++
	return false
}

// noteArrival notes a QUIC packet of the member.
func (l *probeLoop) noteArrival(clock *memberTable) {
	isRound := l.sentSinceArrival >= 2 && l.activeWrites == 0
	l.sentSinceArrival = 0
	if !isRound {
		return
	}
	now := clock.now()
	if now-l.lastRoundAt > loopRoundGap {
		l.rounds = 0
	}
	l.rounds++
	l.lastRoundAt = now
	if l.rounds < loopRounds {
		return
	}
	if now-l.silentUntil > loopRecursWithin {
		l.silence = 0
	}
	l.silence = min(max(2*l.silence, firstSilence), maxSilence)
	l.rounds = 0
	l.silentUntil = now + l.silence
}
