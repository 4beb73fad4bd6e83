package modbus

import (
	"slices"
	"time"
)

// Receive implements Wire.
func (w *ServerWire) Receive(now time.Duration, p []byte) {
	var noise []byte
	for p = append(w.rest, p...); len(p) >= tcpHeader; {
		size := w.frameSize(p)
		if size == sizeLater || size > len(p) {
			break
		}
		if size == sizeUnknown || isCutShort(p, size) {
			noise, p, w.isLost = append(noise, p[0]), p[1:], true
			continue
		}
		w.take(now, p[:size])
		p, w.isLost = p[size:], false
	}
	w.rest = slices.Clone(p)
	if len(noise) > 0 {
		w.heard = append(w.heard, Heard{Kind: HeardNoise, Frame: noise})
	}
}

// frameSize returns the size of the frame that p begins with; sizeUnknown: there is none. Many servers write
// a wrong length into the header, so that counts only if no request tells the size.
func (w *ServerWire) frameSize(p []byte) int {
	if word(p, 2) != 0 {
		return sizeUnknown
	}
	if len(p) <= tcpHeader+2 && len(p) != tcpHeader+word(p, 4) {
		return sizeLater
	}
	_, _, _, err := ParseTCP(p)
	own := w.find(uint16(word(p, 0)))
	mayBeAny := own == nil && err == nil && (!w.isLost || w.numbering == notSeen)
	for _, t := range w.sent {
		if t == own || mayBeAny && mayName(t.request[0], p[tcpHeader]) {
			if size := agreedSize(t.request, p[tcpHeader:]); size > 0 {
				return tcpHeader + size
			}
		}
	}
	if err != nil || w.isLost && own == nil {
		return sizeUnknown
	}
	return tcpHeader + word(p, 4)
}

// agreedSize returns the size, without a CRC, of the answer that p begins with, if that is an exception to the
// request or has its usual byte count. Otherwise it returns 0.
func agreedSize(request, p []byte) int {
	switch {
	case len(p) < 2 || !hasFunctionOf(request, p):
	case p[1] != request[1]:
		return 3
	case AnswerSize(request) == maxFrame:
	case p[1] > 4 && p[1] != 23, len(p) > 2 && int(p[2]) == byteCount(request):
		return AnswerSize(request) - crcSize
	}
	return 0
}

// isCutShort reports whether the frame that p begins with lacks its last bytes, so that the next frame would
// complete it. That one then begins within its size, and ends with p.
func isCutShort(p []byte, size int) bool {
	if _, _, next, _ := ParseTCP(p[size:]); next > 0 || size == len(p) {
		return false
	}
	for at := tcpHeader; at < size; at++ {
		if _, _, next, _ := ParseTCP(p[at:]); at+next == len(p) {
			return true
		}
	}
	return false
}

// dropPartialFrame drops the begin of a frame whose request is given up. Its rest may still come, or never.
func (w *ServerWire) dropPartialFrame() {
	if len(w.rest) > tcpHeader {
		w.heard = append(w.heard, Heard{Kind: HeardMisfit, Frame: w.rest, Why: "is incomplete; check the server's firmware, or the gateway's line settings"})
	}
	w.rest, w.isLost = nil, w.isLost || len(w.rest) > 0
}
