package session

import (
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/canonical"
)

// A process can save an End when it stops, and the next process can restore it. The saved form is not
// part of the wire protocol.
//
// The saved form omits bytes that were received but not delivered. They have not been acknowledged, so
// the peer still has them. After Restore, Next requests them again.

// maxSaved is the maximum number of unacknowledged bytes in a saved End. It is far above any window, and
// only keeps corrupt data from using up all memory.
const maxSaved = 16 << 20

// savedEnd is the stored form of an End. Its times use the clock that the caller passes to End's
// methods.
type savedEnd struct {
	Base      uint64            `cbor:"1,keyasint"`
	Kept      []byte            `cbor:"2,keyasint,omitempty"` // unacknowledged bytes from Base on, with a placeholder byte for each control
	Controls  []bufferedControl `cbor:"3,keyasint,omitempty"`
	Bursts    []burst           `cbor:"4,keyasint,omitempty"`
	Skips     []offsetRange     `cbor:"5,keyasint,omitempty"`
	Stale     time.Duration     `cbor:"6,keyasint,omitempty"`
	Dropped   uint64            `cbor:"7,keyasint,omitempty"`
	Delivered uint64            `cbor:"8,keyasint,omitempty"`
	Writes    []uint64          `cbor:"9,keyasint,omitempty"` // end offsets of the writes

	// These fields are for dates and clean stops.
	OwnerDropped uint32         `cbor:"10,keyasint,omitempty"` // the last OwnerClock.Dropped
	ExcusedAt    *time.Duration `cbor:"11,keyasint,omitempty"`
	SettledAt    *time.Duration `cbor:"12,keyasint,omitempty"` // nil if unacknowledged bytes may have reached the device
}

// savedDecoding limits the length of lists, with enough room for any valid sender.
var savedDecoding = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 4 * maxBursts, Pairs: 32})

// PrepareSave stops all sending, and makes Write and Control accept everything without a limit. A
// goroutine that is waiting for room can then finish, and Save includes its bytes.
func (e *End) PrepareSave() {
	e.Disconnect()
	e.out.saving = true
	if e.stop.isStopping && !e.stop.isSettled && !e.stop.hasBytesInDoubt(&e.out) {
		e.stop.isSettled = true
		e.stop.settledAt = e.stop.beganAt
	}
}

// Save returns the state that Restore needs to continue the session. Do not use the End afterwards,
// because the restored End would repeat anything that it did after the call.
func (e *End) Save() []byte {
	s := &e.out
	body := savedEnd{
		Base: s.base, Controls: s.controls, Bursts: s.bursts, Skips: s.skips, Stale: e.CommandLimit(),
		Dropped: e.out.dropped, Delivered: e.in.delivered, Writes: s.writeEnds, OwnerDropped: e.dater.dropped,
	}
	if e.dater.hasExcuse {
		body.ExcusedAt = &e.dater.excusedAt
	}
	if e.stop.isSettled {
		body.SettledAt = &e.stop.settledAt
	}

	body.Kept = s.appendBuffered(nil, s.end)
	for _, c := range s.controls {
		body.Kept[c.Offset-s.base] = 0 // clear the placeholder, which may hold old data
	}
	raw, err := encoding.Marshal(body)
	if err != nil {
		panic(err) // encoding numbers and bytes cannot fail
	}
	return raw
}

// Restore rebuilds an End from the result of Save, and fails if saved is invalid. window is as for
// NewEnd. The End has no stream, and the caller's clock must continue from that of the saved End. Next
// may be lower than before, because the End requests the undelivered bytes again.
func Restore(window int, saved []byte) (*End, error) {
	var body savedEnd
	if err := savedDecoding.Unmarshal(saved, &body); err != nil {
		return nil, fmt.Errorf("restore session: %w", err)
	}
	if err := body.check(); err != nil {
		return nil, fmt.Errorf("restore session: %w", err)
	}

	e := NewEnd(window)
	e.out.dropped = body.Dropped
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
	body.restoreDating(e)
	return e, nil
}

func (b *savedEnd) restoreDating(e *End) {
	s := &e.out
	e.dater.dropped = b.OwnerDropped
	if b.ExcusedAt != nil {
		e.Excuse(*b.ExcusedAt)
	}

	e.stop.sentUntil = s.end
	if b.SettledAt != nil {
		e.stop = stopState{sentUntil: s.base, isSettled: true, settledAt: *b.SettledAt}
	}

	// The rest of the last command may still be in the kernel's buffer.
	if len(s.bursts) > 0 {
		last := s.bursts[len(s.bursts)-1]
		e.command.add(int(min(last.Until-last.From, TransferSize)), last.writtenAt(), last.Last)
	}
}

// check verifies that the saved state satisfies the invariants of a sender.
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
		last := uint64(0) // the first range may start before Base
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
