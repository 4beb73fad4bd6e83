package roster

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"
)

// MaxRivals is the maximum number of rivals in a Claim.
const MaxRivals = 4

// StartHint is the first four bytes of a Start.
type StartHint [4]byte

// Claim holds the facts that decide which of two processes may keep an identity, for example after a
// disk was cloned. The zero value describes a process that runs on its original hardware and knows of
// no rival.
type Claim struct {
	OtherBoard bool // the state directory was created on different hardware
	Met        bool // the process has completed a handshake with a member
	Waiting    bool // the process has yielded to a rival, and is waiting for that rival to stop
	// Age is the time since the process first completed a handshake with a member. If Met is false, it
	// is the time since the process began trying. It is encoded in milliseconds.
	Age time.Duration
	// Rivals lists up to MaxRivals other processes that have this identity. A Start is random, so a
	// record that lists a rival must have been signed after that rival started.
	Rivals []StartHint
}

// Names reports whether the claim lists a process as a rival.
func (c Claim) Names(s Start) bool { return slices.Contains(c.Rivals, StartHint(s[:])) }

// These are the flag bits in a claim's first byte. Unknown bits are ignored.
const (
	claimOtherBoard = 1 << iota
	claimMet
	claimWaiting
)

// claimHead is the length of a claim's flags and age, in bytes.
const claimHead = 1 + 8

// encode returns the wire form of the claim, or nil for the zero value.
func (c Claim) encode() []byte {
	var flags byte
	if c.OtherBoard {
		flags |= claimOtherBoard
	}
	if c.Met {
		flags |= claimMet
	}
	if c.Waiting {
		flags |= claimWaiting
	}
	if flags == 0 && c.Age == 0 && len(c.Rivals) == 0 {
		return nil
	}
	out := binary.BigEndian.AppendUint64([]byte{flags}, uint64(c.Age.Milliseconds()))
	for _, hint := range c.Rivals {
		out = append(out, hint[:]...)
	}
	return out
}

func decodeClaim(data []byte) (Claim, error) {
	if len(data) == 0 {
		return Claim{}, nil
	}
	if len(data) < claimHead || (len(data)-claimHead)%len(StartHint{}) != 0 {
		return Claim{}, fmt.Errorf("%w: claim of %d bytes", ErrRecord, len(data))
	}
	milliseconds := min(binary.BigEndian.Uint64(data[1:]), math.MaxInt64/uint64(time.Millisecond))
	c := Claim{
		OtherBoard: data[0]&claimOtherBoard != 0, Met: data[0]&claimMet != 0, Waiting: data[0]&claimWaiting != 0,
		Age: time.Duration(milliseconds) * time.Millisecond,
	}
	for hint := range slices.Chunk(data[claimHead:], len(StartHint{})) {
		c.Rivals = append(c.Rivals, StartHint(hint))
	}
	return c, nil
}
