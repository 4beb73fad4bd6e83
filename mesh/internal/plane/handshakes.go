package plane

import (
	"bytes"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// During a handshake, quic-go assumes a round trip of 100 ms. It repeats each flight after 0.2, 0.6 and 1.4 s, and
// sends each repeat twice. On a thin line that turns 4 kB into 30 kB, behind which the next flight has to wait. So
// the plane drops the repeats that come before an answer can be there. On a fast line with loss these repeats
// help, so the line must be known to be thin, or to be long and lose nothing.
const (
	// firstRetransmit is when quic-go first repeats a flight. If an answer is due earlier, nothing is dropped.
	firstRetransmit = 200 * time.Millisecond
	// A flight and its answer take longer than a probe: flightTrips round trips more, up to maxFlightTime.
	flightRoundTrips, maxFlightTime = 4, time.Second
	// maxRetransmitWait lets quic-go's repeat after 6.2 s pass. Its next one comes when most dials have ended.
	maxRetransmitWait = 5 * time.Second
	// A line loses nothing if cleanRun datagrams have arrived, and no loss is counted.
	losslessRun = 50
	// From a round trip of longTrip on, the first repeat is too early on most lines.
	longRoundTrip = 150 * time.Millisecond
	// A handshake packet of less than minFlight bytes only acknowledges or closes.
	minFlightSize = 200
	// QUIC answers a flight within answerTime. That answer is no repeat. Package quicnet keeps it to one datagram.
	responseWindow = 50 * time.Millisecond
	// kindInitial is the type of the long header with which a handshake begins.
	kindInitial = 0
)

// handshakeFilter finds the early repeats among the handshake packets to a member.
type handshakeFilter struct {
	roundTrip        time.Duration // of the path; 0: not known
	responsesAllowed int           // packets that may still leave as answers, until answerUntil
	responseUntil    time.Duration
	recent           [4]handshake // a ring: both sides may dial, and an abandoned dial goes on
	next             int
}

type handshake struct {
	connectionID  []byte           // our connection ID
	sentAt        [4]time.Duration // when the flight last left, for each type of long header
	isPastInitial bool             // a packet of a later type than Initial has left
}

// SetRoundTrip says how long a probe to a member and its answer take.
func (p *Plane) SetRoundTrip(id identity.NodeID, d time.Duration) {
	p.members.update(id, func(m *member) { m.handshakes.roundTrip = d })
}

// isFlight reports whether a QUIC packet carries a part of a handshake.
func isFlight(packet []byte) bool { return len(packet) >= minFlightSize && packet[0]&longHeader != 0 }

// shouldDropFlight reports whether a packet of our own QUIC must not leave.
func (m *member) shouldDropFlight(now time.Duration, packet []byte, isSlow bool) bool {
	h := &m.handshakes
	wait := min(h.roundTrip+min(flightRoundTrips*h.roundTrip, maxFlightTime), maxRetransmitWait)
	if !isFlight(packet) || wait < firstRetransmit {
		return false
	}
	kind, source, rest := parseLongHeader(packet)
	known, isNew := h.find(source)
	isLossless := m.received.lost == 0 && m.received.sinceLoss >= losslessRun
	isPastInitial := kind != kindInitial || hasPacketAfterInitial(rest)
	// A repeat that is due just as the member's flight arrives counts as the answer. The real one must leave too.
	if isPastInitial && !known.isPastInitial {
		known.isPastInitial = true
		isNew = true
	}
	isResponse := now < h.responseUntil && h.responsesAllowed > 0
	isTooEarly := now-known.sentAt[kind] < wait
	isLongAndLossless := isLossless && h.roundTrip >= longRoundTrip
	switch {
	case isNew || isResponse:
		h.responsesAllowed = max(0, h.responsesAllowed-1)
		known.sentAt[kind] = now
		if isPastInitial {
			known.sentAt = [...]time.Duration{now, now, now, now} // one datagram has packets of several types
		}
	case isTooEarly && (isSlow || isLongAndLossless):
		return true
	default:
		known.sentAt[kind] = now
	}
	return false
}

// noteArrival notes a QUIC packet of the member.
func (h *handshakeFilter) noteArrival(clock *memberTable, packet []byte) {
	if !isFlight(packet) {
		return
	}
	now := clock.now()
	if now >= h.responseUntil {
		h.responsesAllowed = 0
	}
	h.responsesAllowed++
	h.responseUntil = now + responseWindow
}

func (h *handshakeFilter) find(source []byte) (known *handshake, isNew bool) {
	for i := range h.recent {
		if bytes.Equal(h.recent[i].connectionID, source) {
			return &h.recent[i], false
		}
	}
	known = &h.recent[h.next]
	h.next = (h.next + 1) % len(h.recent)
	*known = handshake{connectionID: bytes.Clone(source)}
	return known, true
}

// parseLongHeader returns the type and the source connection ID of a flight, and what follows them
// (RFC 9000 section 17.2).
func parseLongHeader(packet []byte) (kind byte, source, rest []byte) {
	const idsAt, maxID = 1 + 4, 20
	rest = packet[idsAt+1+min(packet[idsAt], maxID):]
	end := 1 + min(rest[0], maxID)
	return packet[0] >> 4 & 3, rest[1:end], rest[end:]
}

// hasPacketAfterInitial reports whether another long header follows an Initial packet in its datagram. rest is
// the last result of parseLongHeader.
func hasPacketAfterInitial(rest []byte) bool {
	for range 2 { // the token and the payload, each after its length (RFC 9000 section 16)
		length, n := uint64(rest[0]&0x3f), min(1<<(rest[0]>>6), len(rest))
		for _, b := range rest[1:n] {
			length = length<<8 | uint64(b)
		}
		if length >= uint64(len(rest)-n) {
			return false
		}
		rest = rest[n:][length:]
	}
	return rest[0]&longHeader != 0
}
