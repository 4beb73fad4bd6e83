package admission

import (
	"encoding/binary"
	"fmt"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/trust/removal"
)

// BroadcastMark is the first byte of the broadcasts of package trust. It tells them apart from the CBOR
// broadcasts that gossip also carries, because no CBOR item begins with this byte (RFC 8949 section 3.2.1).
const BroadcastMark = 0xff

// The second byte of a broadcast is its kind. Never change or reuse a value.
const (
	broadcastHint    = 1
	broadcastRemoval = 2
)

// Hint announces a digest of a member's secrets and removals, without revealing a secret. A member with a
// different digest starts a comparison with the sender. A hint is trusted for nothing else, because anybody
// with the gossip key can forge one.
//
//	0xff ‖ 1 ‖ NodeID (16) ‖ digest (8) ‖ key number in use (4, big endian)
type Hint struct {
	From   identity.NodeID
	Digest [8]byte // equal on members that have the same secrets and removals
	Number uint32
}

const hintLen = 2 + identity.NodeIDLen + 8 + 4

// Encode returns the wire form.
func (h Hint) Encode() []byte {
	out := append([]byte{BroadcastMark, broadcastHint}, h.From[:]...)
	out = append(out, h.Digest[:]...)
	return binary.BigEndian.AppendUint32(out, h.Number)
}

// EncodeRemoval returns the broadcast of a removal: 0xff ‖ 2 ‖ removal.Statement.
func EncodeRemoval(s removal.Statement) []byte {
	return append([]byte{BroadcastMark, broadcastRemoval}, s.Wire()...)
}

// Broadcast is a parsed broadcast. Exactly one of its fields is set.
type Broadcast struct {
	Hint    *Hint
	Removal *removal.Statement
}

// ParseBroadcast reads a broadcast. The error wraps ErrMessage or
// removal.ErrStatement.
func ParseBroadcast(cluster identity.ClusterID, wire []byte) (Broadcast, error) {
	if len(wire) < 2 || wire[0] != BroadcastMark {
		return Broadcast{}, fmt.Errorf("parse broadcast: %w", ErrMessage)
	}
	switch body := wire[2:]; {
	case wire[1] == broadcastHint && len(wire) == hintLen:
		return Broadcast{Hint: &Hint{
			From:   identity.NodeID(body[:identity.NodeIDLen]),
			Digest: [8]byte(body[identity.NodeIDLen:]),
			Number: binary.BigEndian.Uint32(body[identity.NodeIDLen+8:]),
		}}, nil
	case wire[1] == broadcastRemoval:
		s, err := removal.Parse(cluster, body)
		if err != nil {
			return Broadcast{}, fmt.Errorf("parse broadcast: %w", err)
		}
		return Broadcast{Removal: &s}, nil
	}
	return Broadcast{}, fmt.Errorf("parse broadcast: %w: kind %d, %d bytes", ErrMessage, wire[1], len(wire))
}
