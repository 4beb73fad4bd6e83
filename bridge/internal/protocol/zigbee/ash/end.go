package ash

import (
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// Never is the result of Wake if nothing is due.
const Never = time.Duration(math.MaxInt64)

// The retransmission timeout doubles from firstRepeat up to lastRepeat.
const (
	firstRepeat = 800 * time.Millisecond
	lastRepeat  = 3200 * time.Millisecond
)

// maxWindow is how many frames a stick sends without an acknowledgement. Every host therefore has room
// for that many.
const maxWindow = 5

// end is one endpoint of an ASH connection. It holds the frame numbers, and the frames that the peer
// has not acknowledged. It has no limit on retransmissions. The zero value is the state after a reset.
// Its methods append the bytes for the peer to out.
type end struct {
	Expected  byte // number of the next DATA frame from the peer
	Oldest    byte // frame number of Flight[0]
	Flight    [][]byte
	Rejecting bool // a NAK was sent, and the expected frame has not arrived since
	RepeatAt  time.Duration
	Pause     time.Duration // the current retransmission timeout, which expires at RepeatAt
}

func (e *end) isValid() bool {
	return e.Expected < numbers && e.Oldest < numbers && len(e.Flight) <= maxWindow && allEZSP(e.Flight)
}

func allEZSP(all [][]byte) bool {
	return !slices.ContainsFunc(all, func(p []byte) bool { return !isEZSP(p) })
}

// send sends an EZSP frame. The caller must ensure that the window has room for it.
func (e *end) send(now time.Duration, out *[]byte, p []byte) {
	if len(e.Flight) == 0 {
		e.Pause = firstRepeat
		e.RepeatAt = now + firstRepeat
	}
	e.Flight = append(e.Flight, p)
	e.write(out, len(e.Flight)-1, 0)
}

func (e *end) write(out *[]byte, i int, repeated byte) {
	*out = frame{(e.Oldest+byte(i))%numbers<<4 | repeated | e.Expected, e.Flight[i]}.appendTo(*out)
}

// repeat sends all unacknowledged frames again.
func (e *end) repeat(now time.Duration, out *[]byte) {
	for i := range e.Flight {
		e.write(out, i, bitRepeated)
	}
	e.Pause = min(max(2*e.Pause, firstRepeat), lastRepeat)
	e.RepeatAt = now + e.Pause
}

// wake returns when the caller has to call repeat.
func (e *end) wake() time.Duration {
	if len(e.Flight) == 0 {
		return Never
	}
	return e.RepeatAt
}

// acknowledges returns how many frames f acknowledges. ok is false if the acknowledgement number is out
// of range, which makes the whole frame invalid.
func (e *end) acknowledges(f frame) (frames int, ok bool) {
	frames = int((f.ackNumber() - e.Oldest) % numbers)
	return frames, frames <= len(e.Flight)
}

// handleAck removes the frames that a numbered frame acknowledges. It returns false if f is invalid.
func (e *end) handleAck(now time.Duration, out *[]byte, f frame) bool {
	taken, ok := e.acknowledges(f)
	if !ok && f.isData() {
		e.reject(out)
	}
	if ok && taken > 0 {
		e.Flight = e.Flight[taken:]
		e.Oldest = f.ackNumber()
		e.Pause = firstRepeat
		e.RepeatAt = now + firstRepeat
	}
	return ok
}

// handleData acknowledges or rejects a DATA frame, and reports whether it is the next in sequence.
func (e *end) handleData(out *[]byte, f frame) (isNew bool) {
	isNew = f.number() == e.Expected
	if isNew {
		e.Expected = (e.Expected + 1) % numbers
		e.Rejecting = false
	}
	if isNew || f.control&bitRepeated != 0 {
		*out = frame{control: controlACK | e.Expected}.appendTo(*out)
	} else {
		e.reject(out)
	}
	return isNew
}

// reject sends a NAK to ask for a retransmission. It sends only one until the expected frame arrives.
func (e *end) reject(out *[]byte) {
	if !e.Rejecting {
		e.Rejecting = true
		*out = frame{control: controlNAK | e.Expected}.appendTo(*out)
	}
}

// Link is the session that connects HostSide and StickSide. No method blocks.
type Link interface {
	// Offer sends as much of p as fits, and returns the number of bytes sent.
	Offer(p []byte) int
	// OfferLasting sends all of p, and returns the stream offset after it, or 0 if there is no room.
	// The bytes are never dropped as stale.
	OfferLasting(p []byte) (end uint64)
	// OfferControl sends c if there is room, and reports whether it did.
	OfferControl(c session.Control) bool
	// Offsets returns the offset after the last byte sent, and after the last byte that the peer has
	// acknowledged.
	Offsets() (sent, acknowledged uint64)
}

// message is an item that HostSide and StickSide send to each other. Exactly one of its fields is set.
type message struct {
	plain   []byte
	control session.Control
	record  *record
}

// outbox queues, in order, the messages for which the session has no room yet.
type outbox []message

func (o *outbox) addPlain(p []byte) {
	if len(p) > 0 {
		*o = append(*o, message{plain: slices.Clone(p)})
	}
}

func (o *outbox) addControl(c session.Control) { *o = append(*o, message{control: c}) }

// flush calls send for each message in order, until send returns false. It removes the messages that
// were sent.
func (o *outbox) flush(send func(*message) bool) {
	for len(*o) > 0 && send(&(*o)[0]) {
		*o = (*o)[1:]
	}
	if len(*o) == 0 {
		*o = nil
	}
}

// offer sends plain bytes or a control, and reports whether the whole message was sent.
func (m *message) offer(l Link) bool {
	if m.control.Kind != 0 {
		return l.OfferControl(m.control)
	}
	m.plain = m.plain[l.Offer(m.plain):]
	return len(m.plain) == 0
}
