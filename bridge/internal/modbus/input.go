package modbus

import (
	"slices"
	"time"
)

const (
	// maxInput bounds the bytes in which frames are searched: an echo, noise, and the answer.
	maxInput = 3 * maxFrame
	// maxStray is how many bytes a line without bias may add after a frame, when the driver switches off.
	maxStray = 2
)

// input has the bytes from a serial bus that belong to no frame so far. It also learns whether the line
// adds a byte 0 after frames. That byte leaves the CRC right, so it would lengthen a frame of unknown size.
type input struct {
	bytes      []byte
	lastByteAt time.Duration // when the last byte came

	afterFrame bool // no byte has come since a frame ended
	addsZero   bool // the byte after the last frame was 0
	lastSize   int  // of the last result of sizeByCRC
	lastHead   [2]byte
}

// add appends bytes, and returns the oldest ones if there are too many.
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

// consumeFrame is take for a frame.
func (in *input) consumeFrame(n int) []byte {
	frame := in.consume(n)
	in.afterFrame = true
	in.noteTrailingByte()
	return frame
}

// consumeAll removes all bytes, and returns them.
func (in *input) consumeAll() []byte { return in.consume(len(in.bytes)) }

// sizeByCRC returns the size of the frame that p consists of, but for stray bytes at its end; 0: there is
// none. If two sizes fit, it takes the shorter one on a line that adds a 0, or if the last such answer or
// the request had that size.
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
