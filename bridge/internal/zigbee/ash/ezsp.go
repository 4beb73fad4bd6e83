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
	ezspCallback  = 0x10 // the frame answers no command
	plainFormat   = 0x01
	headerSize    = 5

	idInvalidCommand   = 0x58
	idLaunchBootloader = 0x8f
	// reasonQueueFull fails only one command. Most other reasons end Zigbee2MQTT.
	reasonQueueFull = 0x41
)

func isEZSP(p []byte) bool         { return len(p) >= minData && len(p) <= maxData }
func isCallback(p []byte) bool     { return p[1]&ezspCallback != 0 }
func hasPlainHeader(p []byte) bool { return len(p) >= headerSize && p[2] == plainFormat }

// refusal returns the answer that fails a command with a plain header.
func refusal(command []byte) []byte {
	return []byte{command[0], ezspFromStick, plainFormat, idInvalidCommand, 0, reasonQueueFull}
}

// startsBootloader reports whether the stick agrees in p to start its bootloader. The frame of an
// older stick has a shorter header; such a run ends at the host's first bytes for the bootloader.
func startsBootloader(p []byte) bool {
	return hasPlainHeader(p) && !isCallback(p) && bytes.HasPrefix(p[3:], []byte{idLaunchBootloader, 0, 0})
}

// record is an EZSP frame of the stick on its way to the consumer; see the package comment.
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

// parseRecord reads the bytes up to and with a flag.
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

// fromMillis converts a time of the peer. It is at most 35 years, so sums do not overflow.
func fromMillis(n uint64) time.Duration { return time.Duration(min(n, 1<<40)) * time.Millisecond }
