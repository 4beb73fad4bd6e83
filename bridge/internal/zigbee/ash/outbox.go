package ash

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/session"
)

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
