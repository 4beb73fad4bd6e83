package zwave

import (
	"slices"
	"time"
)

// A stick answers a command that sends twice:
//
//	01 | length | 01 | command | 1: it will send, 0: it can't | checksum
//	01 | length | 00 | command | callback | result | report   | checksum
//
// callback is the last byte of the command. If it is 0, there is no second answer.
const (
	request  = 0
	response = 1
	// failed is the result if the stick could not send.
	failed = 2
)

// pendingSend is the last command that sends (isSend).
type pendingSend struct {
	frame    []byte // nil: the stick has said how it went, or there was no such command
	at       time.Duration
	accepted bool // the stick has answered that it will send it
}

// noteReply notes what a frame of the stick says of the command.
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

// isAwaited reports whether the program still waits for an answer.
func (s *pendingSend) isAwaited(now time.Duration) bool {
	return s.frame != nil && now-s.at < Patience(s.frame)
}

// SessionEnds must be called when the session with the stick's node is lost, and with it the answers
// to the program's frames so far.
func (h *Host) SessionEnds() { h.isSessionLost = true }

// SessionBegins must be called when frames reach the stick's node again in a new session. If the program
// still waits for a command of a lost session, it returns the answer that the stick could not send, as
// Stick.Unplugged does. The command itself is not sent again: only the program may decide that.
func (h *Host) SessionBegins(now time.Duration) (answer []byte) {
	if h.off || !h.isSessionLost || !h.sending.isAwaited(now) {
		return nil
	}
	// After an abort the program waits only for the second answer.
	answer = failure(h.sending.frame, h.sending.accepted || h.aborted)
	h.sending = pendingSend{}
	h.last = answer
	h.repeats = 0
	return answer
}

// Unplugged must be called when the stick is not there. The program may still wait for answers to its
// commands. Unplugged returns these answers: they say that the stick could not send. Then the program
// sends its commands again. Without an answer, Z-Wave JS waits for 40 s and sends nothing else.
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
			s.send(now) // to nobody; Tick repeats it
		}
	}
	return answers
}

func callbackOf(frame []byte) byte { return frame[len(frame)-2] }

// failure returns the next answer of a stick that can't send a command. accepted says whether the
// stick has already answered that it will send it.
func failure(frame []byte, accepted bool) []byte {
	if !accepted {
		return build(response, command(frame), 0)
	}
	answer := []byte{callbackOf(frame), failed}
	if c := command(frame); c == sendData || c == sendDataBridge {
		// Time (2), repeaters, signal strength (5), channels (2), route (5), speed, tries: it was
		// not on the air, and no strength was measured.
		answer = append(answer, 0, 0, 0, 0x7f, 0x7f, 0x7f, 0x7f, 0x7f, 0, 0, 0, 0, 0, 0, 0, 0, 0)
	}
	return build(request, command(frame), answer...)
}

// build returns a whole frame.
func build(kind, command byte, data ...byte) []byte {
	frame := append([]byte{sof, byte(len(data) + 3), kind, command}, data...)
	return append(frame, checksum(frame))
}
