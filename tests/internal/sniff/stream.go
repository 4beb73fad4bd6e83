package sniff

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
)

// contents returns the packets, followed by the TCP streams and WebSocket frames that they carry.
func contents(packets []Packet) ([]Packet, error) {
	type direction struct{ from, to netip.AddrPort }
	segments := map[direction][]Packet{}
	for _, p := range packets {
		if p.Kind == Segment && (p.isSYN || len(p.Payload) > 0) {
			d := direction{p.From, p.To}
			segments[d] = append(segments[d], p)
		}
	}

	all := slices.Clone(packets)
	for d := range segments {
		stream, err := reassemble(segments[d])
		if err != nil {
			return nil, fmt.Errorf("reassemble the stream from %v to %v: %w", d.from, d.to, err)
		}

		all = append(all, Packet{Kind: Stream, From: d.from, To: d.to, Payload: stream})
		for _, payload := range webSocketPayloads(stream) {
			all = append(all, Packet{Kind: Frame, From: d.from, To: d.to, Payload: payload})
		}
	}
	return all, nil
}

// reassemble joins the segments of one direction of a connection. They may be reordered or retransmitted.
func reassemble(segments []Packet) ([]byte, error) {
	syn := segments[0]
	if !syn.isSYN {
		return nil, fmt.Errorf("it begins with a %v, want a SYN", syn)
	}

	offset := func(p Packet) int64 { return int64(p.sequence - syn.sequence - 1) }
	segments = slices.DeleteFunc(segments, func(p Packet) bool { return p.isSYN })
	slices.SortFunc(segments, func(a, b Packet) int { return cmp.Compare(offset(a), offset(b)) })

	var stream []byte
	for _, p := range segments {
		overlap := int64(len(stream)) - offset(p)
		if overlap < 0 {
			return nil, fmt.Errorf("%d bytes are missing at offset %d", -overlap, len(stream))
		}
		if overlap < int64(len(p.Payload)) {
			stream = append(stream, p.Payload[overlap:]...)
		}
	}
	return stream, nil
}

// webSocketPayloads returns the unmasked payload of each frame, or nil if the stream is not a WebSocket.
func webSocketPayloads(stream []byte) (payloads [][]byte) {
	header, frames, _ := bytes.Cut(stream, []byte("\r\n\r\n"))
	if !bytes.Contains(bytes.ToLower(header), []byte("upgrade: websocket")) {
		return nil
	}

	rest := bytes.NewBuffer(frames)
	for rest.Len() > 0 {
		payloads = append(payloads, readFrame(rest))
	}
	return payloads
}

// readFrame consumes one frame (RFC 6455 section 5.2), and returns its unmasked payload. If the capture ends
// within the frame, it returns the part that was captured.
func readFrame(rest *bytes.Buffer) []byte {
	field := func(size int) []byte {
		padded := make([]byte, size)
		copy(padded, rest.Next(size))
		return padded
	}

	header := field(2)
	isMasked := header[1]&0x80 != 0
	size := uint64(header[1] & 0x7f)
	switch size {
	case 126:
		size = uint64(binary.BigEndian.Uint16(field(2)))
	case 127:
		size = binary.BigEndian.Uint64(field(8))
	}

	mask := make([]byte, 4)
	if isMasked {
		mask = field(4)
	}

	payload := field(int(min(size, uint64(rest.Len()))))
	for i := range payload {
		payload[i] ^= mask[i%4]
	}
	return payload
}
