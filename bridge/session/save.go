package session

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/canonical"
)

// A process that stops can save an End, and the next process restores it. The saved form is
// not part of the wire protocol.
//
// It does not contain received bytes that were not delivered: they were not acknowledged
// either, so the peer still has them. After Restore, Next asks for them again.

// maxSaved bounds the unacknowledged bytes of a saved End: far above every window, so that
// a damaged length does not take all memory.
const maxSaved = 16 << 20

// savedEnd is a saved End. Its times are on the clock of the methods of End.
type savedEnd struct {
	Base      uint64            `cbor:"1,keyasint"`
	Kept      []byte            `cbor:"2,keyasint,omitempty"` // unacknowledged, from Base on; a control has one byte here
	Controls  []bufferedControl `cbor:"3,keyasint,omitempty"`
	Bursts    []burst           `cbor:"4,keyasint,omitempty"`
	Skips     []offsetRange     `cbor:"5,keyasint,omitempty"`
	Stale     time.Duration     `cbor:"6,keyasint,omitempty"`
	Dropped   uint64            `cbor:"7,keyasint,omitempty"`
	Delivered uint64            `cbor:"8,keyasint,omitempty"`
	Writes    []uint64          `cbor:"9,keyasint,omitempty"` // where writes end
}

// savedDecoding bounds the lists to the longest that a sender can have.
var savedDecoding = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 4 * maxBursts, Pairs: 32})

// PrepareSave makes Write and Control accept everything until Save, without a limit. So a
// goroutine that waits for room can finish, and its bytes are saved too. Nothing more is
// sent.
func (e *End) PrepareSave() {
	e.connected = false
	e.out.saving = true
}

// Save returns what Restore needs to go on with the session. The End must not be used any
// more: the restored one would repeat what it did after this.
func (e *End) Save() []byte {
	s := &e.out
	body := savedEnd{
		Base: s.base, Controls: s.controls, Bursts: s.bursts, Skips: s.skips, Stale: s.maxStale,
		Dropped: e.dropped, Delivered: e.in.delivered, Writes: s.writeEnds,
	}
	body.Kept = s.appendBuffered(nil, s.end)
	for _, c := range s.controls {
		body.Kept[c.Offset-s.base] = 0 // the byte is unused; do not save an old one
	}
	raw, err := encoding.Marshal(body)
	if err != nil {
		panic(err) // numbers and bytes always encode
	}
	return raw
}

// Restore returns the End that Save saved. window is as for NewEnd. The End has no stream,
// and its clock must go on from that of the saved End. Next may be lower than before: the
// End asks again for received bytes that were not delivered. It fails if saved is not what
// Save returned.
func Restore(window int, saved []byte) (*End, error) {
	var body savedEnd
	if err := savedDecoding.Unmarshal(saved, &body); err != nil {
		return nil, fmt.Errorf("restore session: %w", err)
	}
	if err := body.check(); err != nil {
		return nil, fmt.Errorf("restore session: %w", err)
	}
	e := NewEnd(window)
	e.dropped = body.Dropped
	e.in.acked = body.Delivered
	e.in.delivered = body.Delivered
	e.in.next = body.Delivered
	s := &e.out
	s.base = body.Base
	s.next = body.Base
	s.end = body.Base
	s.grow(len(body.Kept))
	for rest := body.Kept; len(rest) > 0; {
		n := copy(s.chunkAt(s.end, len(rest)), rest)
		rest = rest[n:]
		s.end += uint64(n)
	}
	s.controls = body.Controls
	s.writeEnds = body.Writes
	s.maxStale = body.Stale
	s.bursts = body.Bursts
	s.skips = body.Skips
	return e, nil
}

// check checks the invariants of a sender.
func (b *savedEnd) check() error {
	end := b.Base + uint64(len(b.Kept))
	if len(b.Kept) > maxSaved || b.Base > math.MaxInt64 || b.Delivered > math.MaxInt64 || b.Stale < 0 {
		return fmt.Errorf("%d bytes from %d on, %d delivered", len(b.Kept), b.Base, b.Delivered)
	}
	if len(b.Controls) > 2*MaxControls || len(b.Bursts) > maxBursts {
		return fmt.Errorf("%d controls, %d bursts", len(b.Controls), len(b.Bursts))
	}
	last := b.Base
	for _, at := range b.Writes {
		if at <= last || at > end {
			return fmt.Errorf("a write ends at %d of %d to %d", at, last, end)
		}
		last = at
	}
	at := b.Base
	for _, c := range b.Controls {
		if c.Offset < at || c.Offset >= end || len(c.Body) > maxBody {
			return fmt.Errorf("a control at %d of %d to %d", c.Offset, at, end)
		}
		if err := decoding.Wellformed(c.Body); err != nil {
			return fmt.Errorf("a control at %d: %w", c.Offset, err)
		}
		at = c.Offset + 1
	}
	spans := make([]offsetRange, 0, len(b.Bursts))
	for _, burst := range b.Bursts {
		spans = append(spans, burst.offsetRange)
	}
	for _, list := range [][]offsetRange{spans, b.Skips} {
		last := uint64(0) // the first may have begun before what is kept
		for _, k := range list {
			if k.From < last || k.Until <= k.From || k.Until > end {
				return fmt.Errorf("bytes %d to %d of up to %d", k.From, k.Until, end)
			}
			last = k.Until
		}
	}
	if slices.ContainsFunc(b.Skips, func(k offsetRange) bool { return k.Until-k.From > maxSaved }) {
		return fmt.Errorf("a gap of more than %d bytes", maxSaved)
	}
	return nil
}
