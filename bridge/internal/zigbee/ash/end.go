package ash

import (
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// Never is the result of Wake if nothing is due.
const Never = time.Duration(math.MaxInt64)

// The time until frames are repeated doubles from firstRepeat to lastRepeat.
const (
	firstRepeat = 800 * time.Millisecond
	lastRepeat  = 3200 * time.Millisecond
)

// maxWindow is how many frames a stick sends without an acknowledgement, so every host has room for them.
const maxWindow = 5

// end is one end of ASH: its numbers, and the frames that the other end has not acknowledged. It never
// gives up. The zero value is the state after a reset. Its methods append the bytes for the other end to out.
type end struct {
	Expected  byte // number of the other end's next DATA
	Oldest    byte // number of Flight[0]
	Flight    [][]byte
	Rejecting bool // a NAK was sent, and no good frame has come since
	RepeatAt  time.Duration
	Pause     time.Duration // before RepeatAt
}

func (e *end) isValid() bool {
	return e.Expected < numbers && e.Oldest < numbers && len(e.Flight) <= maxWindow && allEZSP(e.Flight)
}

func allEZSP(all [][]byte) bool {
	return !slices.ContainsFunc(all, func(p []byte) bool { return !isEZSP(p) })
}

// send sends an EZSP frame. The caller keeps the window.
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

// acknowledges reports whether the number that f expects is in range. Otherwise the whole frame is void.
func (e *end) acknowledges(f frame) (frames int, ok bool) {
	frames = int((f.ackNumber() - e.Oldest) % numbers)
	return frames, frames <= len(e.Flight)
}

// handleAck drops the frames that a numbered frame acknowledges. It returns false if f is void.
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

// handleData answers a DATA frame, and reports whether it is the next one.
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

// reject asks for a repeat, once until a good frame comes.
func (e *end) reject(out *[]byte) {
	if !e.Rejecting {
		e.Rejecting = true
		*out = frame{control: controlNAK | e.Expected}.appendTo(*out)
	}
}

// Link is the session to the other half. No method blocks.
type Link interface {
	// Offer sends what fits of p, and returns its length.
	Offer(p []byte) int
	// OfferLasting sends all of p, and returns the offset after it; 0: there is no room. The bytes
	// never become stale.
	OfferLasting(p []byte) (end uint64)
	// OfferControl reports whether there was room.
	OfferControl(c session.Control) bool
	// Offsets returns the offset after the last byte sent, and after the last one that the peer has.
	Offsets() (sent, acknowledged uint64)
}

// message is something for the other half. One of its fields is set.
type message struct {
	plain   []byte
	control session.Control
	record  *record
}

// outbox keeps the order of the messages for which the session has no room yet.
type outbox []message

func (o *outbox) addPlain(p []byte) {
	if len(p) > 0 {
		*o = append(*o, message{plain: slices.Clone(p)})
	}
}

func (o *outbox) addControl(c session.Control) { *o = append(*o, message{control: c}) }

// flush calls send for each message in turn, until that returns false.
func (o *outbox) flush(send func(*message) bool) {
	for len(*o) > 0 && send(&(*o)[0]) {
		*o = (*o)[1:]
	}
	if len(*o) == 0 {
		*o = nil
	}
}

// offer sends plain bytes or a control, and reports whether nothing of it is left.
func (m *message) offer(l Link) bool {
	if m.control.Kind != 0 {
		return l.OfferControl(m.control)
	}
	m.plain = m.plain[l.Offer(m.plain):]
	return len(m.plain) == 0
}
