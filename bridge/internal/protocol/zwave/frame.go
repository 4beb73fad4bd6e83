package zwave

import (
	"encoding/binary"
	"time"
)

// The bytes that have a meaning of their own in the Serial API.
const (
	sof = 0x01 // the first byte of a frame
	ack = 0x06
	nak = 0x15
	can = 0x18
)

// frameTime is the longest time from the first to the last byte of a frame (INS12350, 6.1.3).
const frameTime = 1500 * time.Millisecond

// piece is one unit of a stream. Its kind is ack, nak or can for these single bytes, sof for a complete
// frame, damaged for a frame with a wrong checksum, or foreign for bytes of a different protocol.
type piece struct {
	kind byte
	data []byte
}

const (
	damaged = 0xfe
	foreign = 0xff
)

// splitter cuts a stream into pieces.
type splitter struct {
	buf   []byte        // the bytes of an incomplete frame
	begun time.Duration // when the first byte of buf arrived
}

// split adds data to the stream, and returns the pieces that are now complete. A foreign piece is
// always the last, and contains all the rest of data.
func (s *splitter) split(now time.Duration, data []byte) (pieces []piece) {
	if !s.isInFrame(now) {
		s.buf = nil // the sender retransmits the frame, since it was not acknowledged
	}
	if len(s.buf) == 0 {
		s.begun = now
	}
	data = append(s.buf, data...)
	s.buf = nil

	for len(data) > 0 {
		switch data[0] {
		case ack, nak, can:
			pieces = append(pieces, piece{data[0], data[:1:1]})
			data = data[1:]
			continue
		case sof:
		default:
			return append(pieces, piece{foreign, data})
		}

		// 01 | length of what follows without the checksum | type | command … | checksum
		if len(data) > 1 && data[1] < 3 {
			return append(pieces, piece{foreign, data})
		}
		if len(data) < 2 || len(data) < int(data[1])+2 {
			s.buf = data
			return pieces
		}

		frame := data[: int(data[1])+2 : int(data[1])+2]
		data = data[len(frame):]
		s.begun = now // the next frame begins in this call's data
		if checksum(frame) != 0 {
			pieces = append(pieces, piece{damaged, frame})
			continue
		}
		pieces = append(pieces, piece{sof, frame})
	}
	return pieces
}

// isInFrame reports whether the next byte would continue a frame.
func (s *splitter) isInFrame(now time.Duration) bool {
	return len(s.buf) > 0 && now-s.begun <= frameTime
}

// checksum returns the checksum byte for a frame that does not have one yet. For a complete, valid
// frame it returns 0.
func checksum(frame []byte) byte {
	sum := byte(0xff)
	for _, b := range frame[1:] {
		sum ^= b
	}
	return sum
}

// flush returns the incomplete frame followed by data, unchanged. Host and Stick use it while they are
// off.
func (s *splitter) flush(data []byte) []byte {
	data = append(s.buf, data...)
	s.buf = nil
	return data
}

// The commands that make a stick transmit to another Z-Wave node, and sendDataAbort, which cancels
// them.
const (
	sendData            = 0x13
	sendDataMulti       = 0x14
	sendDataAbort       = 0x16
	sendDataBridge      = 0xa9
	sendDataMultiBridge = 0xab
)

// command returns the command of a whole frame.
func command(frame []byte) byte { return frame[3] }

// isSend reports whether frame is a send command, which makes the stick transmit to another Z-Wave
// node.
func isSend(frame []byte) bool {
	switch command(frame) {
	case sendData, sendDataMulti, sendDataBridge, sendDataMultiBridge:
		return true
	}
	return false
}

// The timeouts of Z-Wave JS (its options timeouts.response and timeouts.sendDataCallback).
const (
	responseTime = 10 * time.Second
	callbackTime = 30 * time.Second
)

// Patience returns how long the program waits for the effect of a frame that it sent.
func Patience(frame []byte) time.Duration {
	if len(frame) > 3 && isSend(frame) {
		return responseTime + callbackTime
	}
	return responseTime
}

// Pieces splits the bytes of a stick into whole frames and single bytes, for a protocol that puts
// each of them into a message of its own. The zero value is ready for use. After the first byte of
// another protocol, all bytes pass unchanged.
type Pieces struct {
	off   bool
	stick splitter
}

// Cut returns the pieces that are complete now.
func (p *Pieces) Cut(data []byte) (whole [][]byte) {
	if p.off {
		return [][]byte{data}
	}
	for _, one := range p.stick.split(p.stick.begun, data) { // without a time limit for a frame
		p.off = p.off || one.kind == foreign
		whole = append(whole, one.data)
	}
	return whole
}

// The command codes that AskHome (MEMORY_GET_ID in INS12350) and SoftReset use.
const (
	getHome   = 0x20
	softReset = 0x08
)

// AskHome returns the frame that asks a stick for the ID of its network.
func AskHome() []byte { return build(request, getHome) }

// Home returns the ID of the network from the response to AskHome. ok is false for all other frames.
func Home(frame []byte) (home uint32, ok bool) {
	//	01 | length | 01 | 20 | network (4) | node of the stick | checksum
	if len(frame) < 10 || frame[0] != sof || frame[2] != response || command(frame) != getHome {
		return 0, false
	}
	return binary.BigEndian.Uint32(frame[4:]), true
}

// SoftReset returns the frame that restarts a stick.
func SoftReset() []byte { return build(request, softReset) }
