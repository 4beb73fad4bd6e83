package modbus

import (
	"slices"
	"time"
)

const (
	// maxInput limits the buffer that is searched for frames. It has room for an echo, noise and the response.
	maxInput = 3 * maxFrame
	// maxStray is the number of stray bytes that a bus without bias resistors may add after a frame, when the
	// transmitter switches off.
	maxStray = 2
)

// input buffers the bytes from a serial bus that have not been recognised as a frame yet.
//
// It also detects whether the bus adds a zero byte after each frame. The CRC stays valid with that byte, so the byte
// would otherwise become part of a frame of unknown size.
type input struct {
	bytes      []byte
	lastByteAt time.Duration // when the last byte arrived

	afterFrame bool // no byte has arrived since the last frame ended
	addsZero   bool // the byte after the last frame was 0
	// lastSize and lastHead are the size and the first two bytes of the last frame that sizeByCRC found.
	lastSize int
	lastHead [2]byte
}

// add appends p to the buffer. If the buffer overflows, add removes the oldest bytes and returns them.
func (in *input) add(now time.Duration, p []byte) (dropped []byte) {
	in.bytes = append(in.bytes, p...)
	in.lastByteAt = now
	in.noteTrailingByte()
	return in.consume(max(len(in.bytes)-maxInput, 0))
}

func (in *input) noteTrailingByte() {
	if in.afterFrame && len(in.bytes) > 0 {
		in.afterFrame = false
		in.addsZero = in.bytes[0] == 0 && len(in.bytes) <= maxStray
	}
}

// consume removes the first n bytes, and returns them.
func (in *input) consume(n int) []byte {
	if n == 0 {
		return nil
	}
	p := slices.Clone(in.bytes[:n])
	in.bytes = in.bytes[:copy(in.bytes, in.bytes[n:])]
	return p
}

// consumeFrame removes a frame of n bytes from the start of the buffer, and returns it.
func (in *input) consumeFrame(n int) []byte {
	frame := in.consume(n)
	in.afterFrame = true
	in.noteTrailingByte()
	return frame
}

// consumeAll removes all bytes, and returns them.
func (in *input) consumeAll() []byte { return in.consume(len(in.bytes)) }

// sizeByCRC uses the CRC to find the size of the frame in p, allowing for stray bytes at the end. It returns 0 if p
// is not a frame.
//
// A frame that ends with a zero byte is also valid without it. The shorter size is chosen if the bus adds zero
// bytes, if the previous frame with the same unit and function had that size, or if the frame responds to a
// diagnostics request (function 8) of that size.
func (in *input) sizeByCRC(p, request []byte) int {
	size := len(p)
	for ; !IsFrame(p[:size]); size-- {
		if size == len(p)-maxStray || size == minFrame {
			return 0
		}
	}
	head := [2]byte(p)
	if shorter := size - 1; p[shorter] == 0 && shorter >= minFrame {
		isLikeLastFrame := head == in.lastHead && shorter == in.lastSize
		isLikeDiagnosticsRequest := p[1] == 8 && shorter == len(request)
		if in.addsZero || isLikeLastFrame || isLikeDiagnosticsRequest {
			size = shorter
		}
	}
	in.lastHead = head
	in.lastSize = size
	return size
}
