package zwave

import (
	"slices"
	"time"
)

// A stick replies twice to a send command (see isSend), first with a response and then with a callback:
//
//	01 | length | 01 | command | 1: it will send, 0: it can't | checksum
//	01 | length | 00 | command | callback | result | report   | checksum
//
// The callback field repeats the last byte of the command. If that byte is 0, there is no second reply.
const (
	request  = 0
	response = 1
	// failed is the result if the stick could not send.
	failed = 2
)

// pendingSend tracks the most recent send command (see isSend) until the stick reports its result.
type pendingSend struct {
	frame    []byte // nil if the stick has reported the result, or if there was no send command
	at       time.Duration
	accepted bool // the stick has responded that it will transmit the command
}

// noteReply updates the state of the command if frame is the stick's response or callback for it.
func (s *pendingSend) noteReply(frame []byte) {
	if s.frame == nil || len(frame) < 6 || command(frame) != command(s.frame) {
		return
	}
	switch callback := callbackOf(s.frame); {
	case frame[2] == response && frame[4] != 0 && callback != 0:
		s.accepted = true
	case frame[2] == response, frame[4] == callback:
		s.frame = nil
	}
}

// isAwaited reports whether the program is still waiting for the result of the command.
func (s *pendingSend) isAwaited(now time.Duration) bool {
	return s.frame != nil && now-s.at < Patience(s.frame)
}

// SessionEnds must be called when the session with the owner is lost. Outstanding responses to the
// program's frames are lost with it.
func (h *Host) SessionEnds() { h.isSessionLost = true }

// SessionBegins must be called when frames reach the owner again in a new session. If the program is
// still waiting for a command of a lost session, SessionBegins returns a reply which says that the
// stick could not transmit it, as Stick.Unplugged does. The command itself is not sent again: only the
// program may decide that.
func (h *Host) SessionBegins(now time.Duration) (answer []byte) {
	if h.off || !h.isSessionLost || !h.sending.isAwaited(now) {
		return nil
	}
	// After an abort, the program waits only for the callback.
	answer = failure(h.sending.frame, h.sending.accepted || h.aborted)
	h.sending = pendingSend{}
	h.last = answer
	h.repeats = 0
	return answer
}

// Unplugged must be called when the stick is absent. The program may still be waiting for replies to
// its commands. Unplugged returns these replies, which say that the stick could not transmit. The
// program then sends its commands again. Without a reply, Z-Wave JS waits for 40 s and sends nothing
// else.
func (s *Stick) Unplugged(now time.Duration) (answers []byte) {
	if s.off {
		return nil
	}

	answer := func(frame []byte, accepted bool) {
		answers = append(answers, failure(frame, accepted)...)
		s.acksToDrop++
	}

	if s.sending.isAwaited(now) {
		answer(s.sending.frame, s.sending.accepted)
	}
	s.sending.frame = nil

	first := len(s.queue) > 0 && isSend(s.queue[0])
	s.queue = slices.DeleteFunc(s.queue, func(frame []byte) bool {
		if isSend(frame) {
			answer(frame, false)
		}
		return isSend(frame)
	})
	if first {
		s.tries = 0
		if len(s.queue) > 0 {
			s.send(now) // the stick is absent, so the result is discarded; Tick retransmits the frame
		}
	}
	return answers
}

func callbackOf(frame []byte) byte { return frame[len(frame)-2] }

// failure returns the next reply of a stick that cannot transmit a command. That is the callback if the
// stick has already accepted the command, and otherwise the response.
func failure(frame []byte, accepted bool) []byte {
	if !accepted {
		return build(response, command(frame), 0)
	}
	answer := []byte{callbackOf(frame), failed}
	if c := command(frame); c == sendData || c == sendDataBridge {
		// The transmit report has these fields: time (2 bytes), repeaters, signal strength (5),
		// channels (2), route (5), speed and tries. The values say that nothing was transmitted, and
		// that no signal strength was measured.
		answer = append(answer, 0, 0, 0, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	}
	return build(request, command(frame), answer...)
}

// build returns a complete frame, with its length and checksum.
func build(kind, command byte, data ...byte) []byte {
	frame := append([]byte{sof, byte(len(data) + 3), kind, command}, data...)
	return append(frame, checksum(frame))
}
