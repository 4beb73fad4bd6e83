package join

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"

	"github.com/serialspan/serialspan/mesh/canonical"
)

// protocolVersion is the payload version that this package implements.
const protocolVersion = 1

// payload is the CBOR map that all three messages carry. The package comment describes its keys.
type payload struct {
	Version  uint64    `cbor:"1,keyasint,omitempty"`
	Record   []byte    `cbor:"2,keyasint,omitempty"`
	SeenAs   []byte    `cbor:"3,keyasint,omitempty"`
	Held     []byte    `cbor:"4,keyasint,omitempty"`
	Refusal  refusal   `cbor:"5,keyasint,omitempty"`
	Newest   uint32    `cbor:"6,keyasint,omitempty"`
	Name     string    `cbor:"7,keyasint,omitempty"`
	Secret   []byte    `cbor:"8,keyasint,omitempty"`
	State    HeldState `cbor:"9,keyasint,omitempty"`
	Starting bool      `cbor:"10,keyasint,omitempty"`
}

var (
	encoder = canonical.Encoder()
	decoder = canonical.Decoder(canonical.Limits{Levels: 4, Elements: 64, Pairs: 64})
)

// encode returns the CBOR form of p.
func (p *payload) encode() ([]byte, error) {
	out, err := encoder.Marshal(p)
	if err != nil {
		return nil, fmt.Errorf("encode join payload: %w", err)
	}
	return out, nil
}

// decodePayload decodes one CBOR map, which may be followed only by zero padding.
func decodePayload(data []byte) (payload, error) {
	var p payload
	padding, err := decoder.UnmarshalFirst(data, &p)
	if err != nil {
		return payload{}, fmt.Errorf("decode join payload: %w", err)
	}
	for _, b := range padding {
		if b != 0 {
			return payload{}, errors.New("decode join payload: bytes after the map")
		}
	}
	return p, nil
}

// decodeVersioned decodes the payload of message 1 or 2. Every protocol version begins its payload with
// a map, and uses the same keys for the version and the refusal. If the version differs from ours, only
// those two fields are decoded.
func decodeVersioned(data []byte) (payload, error) {
	var head struct {
		Version uint64  `cbor:"1,keyasint"`
		Refusal refusal `cbor:"5,keyasint"`
	}
	if _, err := decoder.UnmarshalFirst(data, &head); err != nil {
		return payload{}, fmt.Errorf("decode join payload: %w", err)
	}
	if head.Version != protocolVersion {
		return payload{Version: head.Version, Refusal: head.Refusal}, nil
	}
	return decodePayload(data)
}

// encodeAddr returns the address followed by the port (big endian), in 6 or 18 bytes. It omits any
// zone, which is meaningful only on this host.
func encodeAddr(a netip.AddrPort) []byte {
	return binary.BigEndian.AppendUint16(a.Addr().Unmap().AsSlice(), a.Port())
}

// decodeAddr is the reverse of encodeAddr. It returns the zero AddrPort unless b has 6 or 18 bytes.
func decodeAddr(b []byte) netip.AddrPort {
	if len(b) != 4+2 && len(b) != 16+2 {
		return netip.AddrPort{}
	}
	addr, _ := netip.AddrFromSlice(b[:len(b)-2])
	return netip.AddrPortFrom(addr.Unmap(), binary.BigEndian.Uint16(b[len(b)-2:]))
}
