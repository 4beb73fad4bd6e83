package ordinary

import (
	"bytes"
	"encoding/binary"
	"fmt"
)

// ezspFrames is the protocol of a Zigbee stick from Silicon Labs: EZSP's echo command, in ASH frames (UG101).
type ezspFrames struct{}

func (ezspFrames) request(number int) string {
	return string([]byte{byte(number)}) + fmt.Sprintf("\x00\x01\x81\x00\x05%05d", number)
}

func (ezspFrames) report(number int) string {
	return fmt.Sprintf("\x00\x90\x01\x54\x00\x05%05d", number)
}
func (ezspFrames) newFramer() framer { return &ashFramer{} }

func (ezspFrames) respond(request string) string {
	if len(request) < 2 {
		return ""
	}
	return request[:1] + "\x80" + request[2:]
}

// The special bytes and control bytes of ASH.
const (
	ashFlag, ashEscape, ashCancel = 0x7e, 0x7d, 0x1a
	ashReserved                   = "\x7e\x7d\x11\x13\x18\x1a"

	ashAck, ashReset, ashResetAck = 0x80, 0xc0, 0xc1
	ashRepeated                   = 0x08 // a flag of a data frame
)

// ashFramer never repeats a frame, so a lost one stays lost.
type ashFramer struct {
	nextOut, nextIn byte // frame numbers, modulo 8
	isConnected     bool // the stick has confirmed a reset
}

// reset returns the bytes with which a program begins.
func (*ashFramer) reset() []byte { return append([]byte{ashCancel}, ashEncode(ashReset)...) }

func (a *ashFramer) frame(message string) []byte {
	control := a.nextOut<<4 | a.nextIn
	a.nextOut = (a.nextOut + 1) % 8
	return ashEncode(control, ashRandomize([]byte(message))...)
}

func (a *ashFramer) cut(p []byte) (int, string, []byte) {
	size := bytes.IndexByte(p, ashFlag) + 1
	raw := bytes.TrimLeft(p[:size], string(rune(ashCancel)))
	if len(raw) <= 1 {
		return size, "", nil
	}

	control, data, isValid := ashDecode(raw)
	isData := control < ashAck
	switch {
	case !isValid:
	case control == ashReset:
		*a = ashFramer{}
		return size, "", append([]byte{ashCancel}, ashEncode(ashResetAck, 2, 0x0b)...)
	case control == ashResetAck:
		a.isConnected = true
		return size, "", nil
	case isData && control>>4 == a.nextIn:
		a.nextIn = (a.nextIn + 1) % 8
		return size, string(ashRandomize(data)), ashEncode(ashAck | a.nextIn)
	case isData && control&ashRepeated != 0, control&0xe0 == ashAck:
		return size, "", nil
	}
	return size, string(raw), nil
}

func ashEncode(control byte, data ...byte) (raw []byte) {
	frame := append([]byte{control}, data...)
	crc := uint16(0xffff)
	for _, b := range frame {
		crc ^= uint16(b) << 8
		for range 8 {
			crc = crc<<1 ^ 0x1021*(crc>>15)
		}
	}

	for _, b := range binary.BigEndian.AppendUint16(frame, crc) {
		if bytes.IndexByte([]byte(ashReserved), b) >= 0 {
			raw = append(raw, ashEscape)
			b ^= 0x20
		}
		raw = append(raw, b)
	}
	return append(raw, ashFlag)
}

func ashDecode(raw []byte) (control byte, data []byte, isValid bool) {
	var frame []byte
	for i := 0; i < len(raw)-1; i++ {
		if raw[i] == ashEscape {
			i++
			frame = append(frame, raw[i]^0x20)
		} else {
			frame = append(frame, raw[i])
		}
	}
	if len(frame) < 3 {
		return 0, nil, false
	}

	control, data = frame[0], frame[1:len(frame)-2]
	return control, data, bytes.Equal(ashEncode(control, data...), raw)
}

// ashRandomize applies or removes the pseudo-random sequence that covers a frame's data.
func ashRandomize(data []byte) (out []byte) {
	mask := byte(0x42)
	for _, b := range data {
		out = append(out, b^mask)
		mask = mask>>1 ^ 0xb8*(mask&1)
	}
	return out
}
