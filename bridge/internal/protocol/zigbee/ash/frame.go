package ash

import (
	"bytes"
	"encoding/binary"
	"slices"
)

// The reserved bytes (UG101).
const (
	flag       = 0x7e // ends a frame
	escape     = 0x7d // the next byte has escapeBit inverted
	xon, xoff  = 0x11, 0x13
	substitute = 0x18 // replaces a byte in which the UART has detected an error
	cancel     = 0x1a // discards the bytes since the last flag
	wakeUp     = 0xff // ignored between frames
	escapeBit  = 0x20
)

// Control bytes, and their bits. The control byte of DATA is 0fffraaa: f is the frame number, r marks a
// retransmission, and a is the next frame number that the sender expects.
const (
	controlACK    = 0x80 // 100xnaaa
	controlNAK    = 0xa0 // 101xnaaa
	controlRST    = 0xc0
	controlRSTACK = 0xc1
	controlERROR  = 0xc2

	bitRepeated = 0x08 // the r bit in DATA
	bitNotReady = 0x08 // the n bit in ACK and NAK
	numbers     = 8

	version          = 2
	codeAckTimeouts  = 0x51 // the code in an ERROR after too many ACK timeouts
	minData, maxData = 3, 256
	// maxHeld limits the bytes that are buffered before a flag. It is the size of the longest record,
	// with every byte escaped.
	maxHeld = 2 * (maxData + 3*binary.MaxVarintLen64 + 2)
)

// frame is an ASH frame. The payload of a DATA frame is an EZSP frame.
type frame struct {
	control byte
	data    []byte
}

func (f frame) isData() bool { return f.control < controlACK }

// isNumbered reports whether f is DATA, ACK or NAK.
func (f frame) isNumbered() bool { return f.control < controlRST }

func (f frame) number() byte    { return f.control >> 4 % numbers }
func (f frame) ackNumber() byte { return f.control % numbers }

// appendTo appends the frame as it is on the wire.
func (f frame) appendTo(dst []byte) []byte {
	body := append([]byte{f.control}, f.data...)
	if f.isData() {
		scramble(body[1:])
	}
	return appendEncoded(dst, body)
}

// errorFrame returns an ERROR frame, which makes a host reset the stick.
func errorFrame() []byte {
	return frame{controlERROR, []byte{version, codeAckTimeouts}}.appendTo([]byte{cancel})
}

// parse decodes a frame, including its flag. It returns false if raw is not a complete, valid frame.
func parse(raw []byte) (frame, bool) {
	body, ok := decodeBody(content(raw))
	if !ok {
		return frame{}, false
	}
	f := frame{body[0], body[1:]}
	switch {
	case f.isData():
		scramble(f.data)
		return f, isEZSP(f.data)
	case f.control <= controlRST:
		return f, len(f.data) == 0
	}
	return f, f.control <= controlERROR && len(f.data) == 2
}

// content returns a copy of raw without the flag, and without the bytes that an ASH receiver ignores.
func content(raw []byte) []byte {
	raw = slices.Clone(raw[bytes.LastIndexByte(raw, cancel)+1:])
	raw = slices.DeleteFunc(raw, func(c byte) bool { return c == xon || c == xoff || c == flag })
	for len(raw) > 0 && raw[0] == wakeUp {
		raw = raw[1:]
	}
	return raw
}

// appendEncoded appends body and its CRC, both escaped, and then the flag.
func appendEncoded(dst, body []byte) []byte {
	for _, c := range binary.BigEndian.AppendUint16(slices.Clip(body), crc(body)) {
		switch c {
		case flag, escape, xon, xoff, substitute, cancel:
			dst = append(dst, escape, c^escapeBit)
		default:
			dst = append(dst, c)
		}
	}
	return append(dst, flag)
}

// decodeBody reverses appendEncoded. The input must not include the flag. If ok is true, body has at
// least one byte.
func decodeBody(encoded []byte) (body []byte, ok bool) {
	var invert byte
	for _, c := range encoded {
		switch c {
		case substitute:
			return nil, false
		case escape:
			invert = escapeBit
		default:
			body = append(body, c^invert)
			invert = 0
		}
	}
	if len(body) < 3 || crc(body) != 0 {
		return nil, false
	}
	return body[:len(body)-2], true
}

// crc computes CRC-16/CCITT with the initial value FFFF. The result is 0 for bytes that end with their
// own CRC.
func crc(p []byte) uint16 {
	sum := uint16(0xffff)
	for _, c := range p {
		sum ^= uint16(c) << 8
		for range 8 {
			sum = sum<<1 ^ sum>>15*0x1021
		}
	}
	return sum
}

// scramble applies the pseudo-random sequence of DATA frames in place. A second call undoes it.
func scramble(p []byte) {
	noise := byte(0x42)
	for i := range p {
		p[i] ^= noise
		noise = noise>>1 ^ noise&1*0xb8
	}
}

// splitter cuts a stream at its flags.
type splitter struct {
	Held []byte // the bytes since the last flag
}

// cut consumes p up to and including its first flag. raw is all bytes since the previous flag, and rest
// is the remainder of p. If p has no flag, raw is nil, and the splitter holds the last maxHeld bytes.
func (s *splitter) cut(p []byte) (raw, rest []byte) {
	end := bytes.IndexByte(p, flag) + 1
	if end == 0 {
		s.Held = append(s.Held, p[max(0, len(p)-maxHeld):]...)
		s.Held = s.Held[max(0, len(s.Held)-maxHeld):]
		return nil, nil
	}
	return append(s.drain(), p[:end]...), p[end:]
}

// drain returns the held bytes and clears them.
func (s *splitter) drain() []byte {
	held := s.Held
	s.Held = nil
	return held
}

// Failures detects the ERROR that a stick sends when it gets no acknowledgements. The zero value is
// ready for use.
type Failures struct {
	frames splitter
	failed bool
}

// Find scans the next bytes from a stick, and reports whether they contain a new failure. A failed
// stick repeats its ERROR, so another ERROR counts only after a reset.
func (w *Failures) Find(p []byte) (fails bool) {
	for len(p) > 0 {
		var raw []byte
		raw, p = w.frames.cut(p)
		if f, ok := parse(raw); ok {
			before := w.failed
			w.failed = f.control == controlERROR && f.data[1] == codeAckTimeouts
			fails = fails || (w.failed && !before)
		}
	}
	return fails
}

// Restarts detects the RSTACK that a stick sends when it restarts. The zero value is ready for use.
type Restarts struct{ frames splitter }

// Find scans the next bytes from a stick, and reports whether they complete a RSTACK.
func (w *Restarts) Find(p []byte) (restarts bool) {
	for len(p) > 0 {
		var raw []byte
		raw, p = w.frames.cut(p)
		f, ok := parse(raw)
		restarts = restarts || (ok && f.control == controlRSTACK)
	}
	return restarts
}
