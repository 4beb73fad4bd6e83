package roster

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"
	"time"
)

// MaxRivals bounds the rivals that a Claim names.
const MaxRivals = 4

// StartHint is the first four bytes of a Start.
type StartHint [4]byte

// Claim is what decides between two processes that run with one identity, as they do after a
// disk was cloned. The zero value is that of a process on its own board that knows of no rival.
type Claim struct {
	OtherBoard bool // the state directory was made on another board
	Met        bool // the process has completed a handshake with a member
	Waiting    bool // the process has yielded to a rival, and waits for it to end
	// Age is the time since the process first met a member, or without Met since it began to
	// try. The wire form has milliseconds.
	Age time.Duration
	// Rivals are other processes with this identity, at most MaxRivals. A start is random, so a
	// record that names one was signed after that process had begun.
	Rivals []StartHint
}

// Names reports whether a process is among the rivals.
func (c Claim) Names(s Start) bool { return slices.Contains(c.Rivals, StartHint(s[:])) }

// The bits of a claim's first byte. Others are ignored.
const (
	claimOtherBoard = 1 << iota
	claimMet
	claimWaiting
)

// claimHead is the length of a claim without rivals: flags and age.
const claimHead = 1 + 8

// encode returns the wire form, nil for the zero value.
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
