package plane

import (
	"bytes"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// During a handshake, quic-go assumes a round trip of 100 ms. It retransmits each flight (the handshake
// packets that one side sends together) after 0.2, 0.6 and 1.4 s, and sends each retransmission twice.
// On a slow link, this turns 4 kB into 30 kB, and the next flight has to queue behind them. The plane
// therefore drops retransmissions that are sent before a response could have arrived.
//
// On a fast link with packet loss, these retransmissions are useful. So the plane drops them only if
// the link is known to be slow, or if it has a long round trip and no loss.
const (
	// firstRetransmit is the delay before quic-go first retransmits a flight. If a response is expected
	// sooner than that, the plane drops nothing.
	firstRetransmit = 200 * time.Millisecond
	// A flight and its response are larger than a probe, so they take longer. The plane allows
	// flightRoundTrips additional round trips for that, but at most maxFlightTime.
	flightRoundTrips, maxFlightTime = 4, time.Second
	// maxRetransmitWait is the longest time for which retransmissions are dropped. It lets the one that
	// quic-go sends after 6.2 s through, because most dials have ended before the next one.
	maxRetransmitWait = 5 * time.Second
	// A link counts as lossless if losslessRun datagrams have arrived in a row, and the loss count is
	// 0.
	losslessRun = 50
	// With a round trip of longRoundTrip or more, the first retransmission is too early on most links.
	longRoundTrip = 150 * time.Millisecond
	// minFlightSize is the minimum size of a flight, in bytes. A smaller handshake packet only carries
	// an acknowledgement or closes the connection.
	minFlightSize = 200
	// quic-go responds to a flight within responseWindow. That response must not be mistaken for a
	// retransmission. Package quicnet makes sure that it fits in one datagram.
	responseWindow = 50 * time.Millisecond
	// kindInitial is the long header type of an Initial packet, which starts a handshake.
	kindInitial = 0
)

// handshakeFilter detects premature retransmissions among the handshake packets that we send to a
// member.
type handshakeFilter struct {
	roundTrip time.Duration // round trip of the path; 0 if unknown
	// responsesAllowed is the number of packets that may still be sent as responses to the member's
	// flights. It is valid until responseUntil.
	responsesAllowed int
	responseUntil    time.Duration
	// recent is a ring buffer of the latest handshakes. Several can be in progress, because both sides
	// may dial, and an abandoned dial keeps running.
	recent [4]handshake
	next   int
}

type handshake struct {
	connectionID  []byte           // our source connection ID
	sentAt        [4]time.Duration // when a flight was last sent, indexed by long header type
	isPastInitial bool             // we have sent a packet of a later type than Initial
}

// SetRoundTrip sets the round-trip time to a member, as measured by probes.
func (p *Plane) SetRoundTrip(id identity.NodeID, d time.Duration) {
	p.members.update(id, func(m *member) { m.handshakes.roundTrip = d })
}

// isFlight reports whether a QUIC packet carries handshake data.
func isFlight(packet []byte) bool { return len(packet) >= minFlightSize && packet[0]&longHeader != 0 }

// shouldDropFlight reports whether an outgoing QUIC packet is a premature retransmission of a flight.
// If the packet is a flight that may be sent, it records the time.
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
	// A retransmission that is due just as the member's flight arrives is mistaken for our response.
	// The real response must still be sent, so the first packet after Initial always counts as new.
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
			known.sentAt = [...]time.Duration{now, now, now, now} // one datagram contains packets of several types
		}
	case isTooEarly && (isSlow || isLongAndLossless):
		return true
	default:
		known.sentAt[kind] = now
	}
	return false
}

// noteArrival records a QUIC packet from the member. Each flight that arrives allows us one response.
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

// parseLongHeader returns the packet type, the source connection ID, and the bytes that follow that ID
// (RFC 9000 section 17.2).
func parseLongHeader(packet []byte) (kind byte, source, rest []byte) {
	const idsAt, maxID = 1 + 4, 20
	rest = packet[idsAt+1+min(packet[idsAt], maxID):]
	end := 1 + min(rest[0], maxID)
	return packet[0] >> 4 & 3, rest[1:end], rest[end:]
}

// hasPacketAfterInitial reports whether the datagram of an Initial packet contains a second packet with
// a long header. rest is the last result of parseLongHeader.
func hasPacketAfterInitial(rest []byte) bool {
	for range 2 { // skip the token and the payload, which each have a length prefix (RFC 9000 section 16)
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
