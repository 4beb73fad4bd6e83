package ash

import (
	"bytes"
	"encoding/binary"
	"time"
)

// An EZSP frame begins with its sequence number and a control byte. From version 8 on, plainFormat
// and the frame's ID follow, low byte first (Silicon Labs UG100).
const (
	ezspFromStick = 0x80
	ezspCallback  = 0x10 // set in a frame that is not a response to a command
	plainFormat   = 0x01
	headerSize    = 5

	idInvalidCommand   = 0x58
	idLaunchBootloader = 0x8f
	// reasonQueueFull fails only one command. Most other reasons make Zigbee2MQTT exit.
	reasonQueueFull = 0x41
)

func isEZSP(p []byte) bool         { return len(p) >= minData && len(p) <= maxData }
func isCallback(p []byte) bool     { return p[1]&ezspCallback != 0 }
func hasPlainHeader(p []byte) bool { return len(p) >= headerSize && p[2] == plainFormat }

// refusal returns the error response for a command with a plain header.
func refusal(command []byte) []byte {
	return []byte{command[0], ezspFromStick, plainFormat, idInvalidCommand, 0, reasonQueueFull}
}

// startsBootloader reports whether p is the stick's confirmation that it will start its bootloader. It
// does not recognise the shorter header of an older stick. With such a stick, the run ends when the
// host sends its first bytes to the bootloader.
func startsBootloader(p []byte) bool {
	return hasPlainHeader(p) && !isCallback(p) && bytes.HasPrefix(p[3:], []byte{idLaunchBootloader, 0, 0})
}

// record carries an EZSP frame from the stick to the consumer; see "Wire" in the package comment.
type record struct {
	_       struct{} `cbor:",toarray"`
	Count   uint64
	Command uint64
	Frame   []byte
}

func (r record) encode(now time.Duration) []byte {
	body := binary.AppendUvarint(binary.AppendUvarint(nil, r.Count), r.Command)
	if r.Command != 0 {
		body = binary.AppendUvarint(body, millis(now))
	}
	return appendEncoded(nil, append(body, r.Frame...))
}

// parseRecord decodes a record. raw must end with its flag.
func parseRecord(raw []byte) (r record, clockMillis uint64, ok bool) {
	body, ok := decodeBody(raw[:len(raw)-1])
	number := func() uint64 {
		n, size := binary.Uvarint(body)
		body = body[max(size, 0):]
		ok = ok && size > 0
		return n
	}
	r.Count = number()
	r.Command = number()
	if r.Command != 0 {
		clockMillis = number()
	}
	r.Frame = body
	return r, clockMillis, ok && isEZSP(body)
}

func millis(d time.Duration) uint64 { return uint64(max(d.Milliseconds(), 0)) }

// fromMillis converts a time that the peer has sent. It caps the result at 35 years, so that sums do
// not overflow.
func fromMillis(n uint64) time.Duration { return time.Duration(min(n, 1<<40)) * time.Millisecond }
