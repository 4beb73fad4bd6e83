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
	substitute = 0x18 // the UART has found an error here
	cancel     = 0x1a // voids the bytes before it
	wakeUp     = 0xff // ignored between frames
	escapeBit  = 0x20
)

// Control bytes, and their parts. DATA is 0fffraaa: number, repeated, next number expected.
const (
	controlACK    = 0x80 // 100xnaaa
	controlNAK    = 0xa0 // 101xnaaa
	controlRST    = 0xc0
	controlRSTACK = 0xc1
	controlERROR  = 0xc2

	bitRepeated = 0x08 // of DATA
	bitNotReady = 0x08 // of ACK and NAK
	numbers     = 8

	version          = 2
	codeAckTimeouts  = 0x51 // of ERROR
	minData, maxData = 3, 256
	// maxHeld bounds the bytes before a flag: the longest record, with each byte escaped.
	maxHeld = 2 * (maxData + 3*binary.MaxVarintLen64 + 2)
)

// frame is an ASH frame. The data of DATA is an EZSP frame.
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

// errorFrame makes a host reset the stick.
func errorFrame() []byte {
	return frame{controlERROR, []byte{version, codeAckTimeouts}}.appendTo([]byte{cancel})
}

// parse reads the bytes up to and with a flag. It returns false if they are no whole frame.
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

// content returns a copy of raw without the bytes that a receiver of ASH ignores, and without the flag.
func content(raw []byte) []byte {
	raw = slices.Clone(raw[bytes.LastIndexByte(raw, cancel)+1:])
	raw = slices.DeleteFunc(raw, func(c byte) bool { return c == xon || c == xoff || c == flag })
	for len(raw) > 0 && raw[0] == wakeUp {
		raw = raw[1:]
	}
	return raw
}

// appendEncoded appends body with its CRC, escaped, and the flag.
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

// decodeBody is the reverse of appendSealed, for its bytes without the flag. The body has at least one byte.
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

// crc is CRC-16/CCITT, from FFFF. It is 0 for bytes that end with their CRC.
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
	Held []byte // since the last flag
}

// cut takes p up to its first flag, and returns the bytes since the flag before. If p has no flag, raw
// is nil, and the splitter holds the last maxHeld bytes.
func (s *splitter) cut(p []byte) (raw, rest []byte) {
	end := bytes.IndexByte(p, flag) + 1
	if end == 0 {
		s.Held = append(s.Held, p[max(0, len(p)-maxHeld):]...)
		s.Held = s.Held[max(0, len(s.Held)-maxHeld):]
		return nil, nil
	}
	return append(s.drain(), p[:end]...), p[end:]
}

// drain returns the held bytes, and forgets them.
func (s *splitter) drain() []byte {
	held := s.Held
	s.Held = nil
	return held
}

// Failures finds the ERROR with which a stick gives up for lack of acknowledgements. The zero value
// is ready for use.
type Failures struct {
	frames splitter
	failed bool
}

// Find takes the next bytes of a stick, and reports whether it fails in them. A failed stick repeats
// its ERROR; that counts again only after a reset.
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

// Restarts finds the RSTACK with which a stick begins anew. The zero value is ready for use.
type Restarts struct{ frames splitter }

// Find takes the next bytes of a stick, and reports whether a RSTACK ends in them.
func (w *Restarts) Find(p []byte) (restarts bool) {
	for len(p) > 0 {
		var raw []byte
		raw, p = w.frames.cut(p)
		f, ok := parse(raw)
		restarts = restarts || (ok && f.control == controlRSTACK)
	}
	return restarts
}
