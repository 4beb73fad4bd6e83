package zwave

import (
	"bytes"
	"slices"
	"time"
)

const (
	// ackTime is how long the stick may take to acknowledge a frame (INS12350, 6.2.2).
	ackTime = 1600 * time.Millisecond
	// pauseFirst is the pause before the first retransmission of a frame. Each further pause is longer
	// by pauseMore (INS12350, 6.3).
	pauseFirst = 100 * time.Millisecond
	pauseMore  = time.Second
	// abortTime is the shortest plausible time between a command and its abort. A program aborts a
	// command after 10 s or more. If the abort reaches the stick sooner after the command, the network
	// has delayed both. The program is then still waiting for the result of the command, so Stick drops
	// the abort.
	abortTime = 5 * time.Second
	// maxQueue bounds the frames that wait for the stick. Normally there is only one,
	// since a program sends a frame and then waits.
	maxQueue = 64
)

// Stick is the state machine on the stick's side of the network. The zero value acknowledges the
// stick's frames. It is not safe for concurrent use.
type Stick struct {
	// Repeats is true if a Host has already acknowledged the program's frames. Stick then sends them
	// one by one, and retransmits each until the stick acknowledges it. Stick does not forward these
	// acknowledgements.
	Repeats bool

	off         bool
	stick, node splitter
	strays      strays
	acksToDrop  int  // number of ACKs that the program will send and the stick must not receive
	resetting   bool // the last frame to the stick was a soft reset, and has no ACK, NAK or CAN yet

	queue     [][]byte      // frames that the stick has not acknowledged
	tries     int           // how many times queue[0] was sent
	deadline  time.Duration // when the wait for the ACK or the pause ends; valid only if tries > 0
	isPausing bool          // Stick is pausing before the next try, rather than waiting for an ACK
	sending   pendingSend   // the last send command that the stick has received
	hasSent   bool          // the stick has received at least one send command
	lost      int           // see Lost
}

// IsOff reports whether all bytes pass unchanged; see "Other protocols" in the package comment.
func (s *Stick) IsOff() bool { return s.off }

// Lost returns how many bytes were dropped since the last call, because the stick did not accept them.
func (s *Stick) Lost() int {
	lost := s.lost
	s.lost = 0
	return lost
}

// Waiting returns how many bytes are queued for the stick.
func (s *Stick) Waiting() (n int) {
	for _, frame := range s.queue {
		n += len(frame)
	}
	return n
}

// FromStick handles bytes from the stick. The caller must send answer back to the stick immediately,
// and send forward to the consumer.
func (s *Stick) FromStick(now time.Duration, data []byte) (answer, forward []byte) {
	for len(data) > 0 && !s.off {
		pieces := s.stick.split(now, data)
		data = nil
		for _, p := range pieces {
			// A foreign piece is always the last. Only its first byte is known not to belong to a
			// frame, so the rest is split again.
			if p.kind == foreign {
				p.data, data = p.data[:1], p.data[1:]
			}
			back, on := s.handlePiece(now, p)
			answer = append(answer, back...)
			forward = append(forward, on...)
		}
	}
	if s.off {
		forward = append(append(forward, s.strays.drain()...), s.stick.flush(data)...)
	}
	return answer, forward
}

// handlePiece is FromStick for one piece. A foreign piece has one byte.
func (s *Stick) handlePiece(now time.Duration, p piece) (answer, forward []byte) {
	if p.kind == foreign && s.resetting && isResetACK(p.data[0]) {
		p.kind = ack
	}
	if p.kind == foreign {
		if s.strays.add(p.data[0]) {
			return s.switchOff(), nil
		}
		return nil, nil
	}

	s.strays.drain()
	switch p.kind {
	case sof:
		s.strays.count = 0
		s.acksToDrop++
		s.sending.noteReply(p.data)
		return []byte{ack}, p.data
	case damaged:
		return []byte{nak}, nil
	}

	s.resetting = false
	if !s.Repeats {
		return nil, []byte{p.kind}
	}
	return s.handleAck(now, p.kind), nil
}

// FromNode handles bytes from the consumer, and returns the bytes to write to the stick now.
func (s *Stick) FromNode(now time.Duration, data []byte) (forward []byte) {
	if s.off {
		return s.node.flush(data)
	}

	for _, p := range s.node.split(s.node.begun, data) {
		switch {
		case p.kind == foreign:
			forward = append(append(forward, s.switchOff()...), p.data...)
		case p.kind == ack && s.acksToDrop > 0:
			s.acksToDrop--
		case p.kind != sof || !s.Repeats:
			if p.kind == sof {
				s.resetting = command(p.data) == softReset
			}
			if p.kind == sof && isSend(p.data) {
				s.noteSent(now, p.data)
			}
			forward = append(forward, p.data...)
		case command(p.data) == sendDataAbort && s.isTooEarlyForAbort(now):
		case len(s.queue) == maxQueue:
			s.lost += len(p.data)
		default:
			s.queue = append(s.queue, p.data)
			if len(s.queue) == 1 {
				forward = append(forward, s.send(now)...)
			}
		}
	}
	return forward
}

// Deadline returns when to call Tick. ok is false if that is not necessary.
func (s *Stick) Deadline() (at time.Duration, ok bool) { return s.deadline, s.tries > 0 }

// Tick handles an expired deadline, and returns the bytes to write to the stick now.
func (s *Stick) Tick(now time.Duration) (forward []byte) {
	switch {
	case s.tries == 0 || now < s.deadline:
		return nil
	case s.isPausing:
		return s.send(now)
	}
	return s.handleAck(now, can)
}

// AddSleep reports that the caller's clock was paused for the given time. If that is longer than the
// stick may take to acknowledge a frame, the queued frames are dropped, and count as Lost.
func (s *Stick) AddSleep(slept time.Duration) {
	if slept > ackTime {
		s.lost += s.Waiting()
		s.queue = nil
		s.tries = 0
	}
}

// isTooEarlyForAbort reports whether a send command is still queued, or has reached the stick less than
// abortTime ago.
func (s *Stick) isTooEarlyForAbort(now time.Duration) bool {
	return s.hasQueuedSend() || (s.hasSent && now-s.sending.at < abortTime)
}

func (s *Stick) hasQueuedSend() bool {
	return slices.ContainsFunc(s.queue, isSend)
}

func (s *Stick) send(now time.Duration) []byte {
	s.tries++
	s.resetting = command(s.queue[0]) == softReset
	s.isPausing = false
	s.deadline = now + ackTime
	return s.queue[0]
}

// handleAck handles the stick's ACK, NAK or CAN for queue[0]. Tick passes a timeout as CAN. The result
// is the next frame for the stick.
func (s *Stick) handleAck(now time.Duration, kind byte) (forward []byte) {
	if s.tries == 0 || s.isPausing {
		return nil // no frame is waiting for an acknowledgement
	}
	if kind != ack && s.tries <= maxRepeats {
		s.isPausing = true
		s.deadline = now + pauseFirst + time.Duration(s.tries-1)*pauseMore
		return nil
	}

	if kind != ack {
		s.lost += len(s.queue[0])
	} else if isSend(s.queue[0]) {
		s.noteSent(now, s.queue[0])
	}
	s.queue = s.queue[1:]
	s.tries = 0
	if len(s.queue) == 0 {
		return nil
	}
	return s.send(now)
}

func (s *Stick) noteSent(now time.Duration, frame []byte) {
	s.sending = pendingSend{frame: frame, at: now}
	s.hasSent = true
}

// switchOff makes all bytes pass unchanged from now on. It returns the queued frames, except a frame
// that was just sent and is waiting for its ACK.
func (s *Stick) switchOff() (rest []byte) {
	for i, frame := range s.queue {
		if i > 0 || s.tries == 0 || s.isPausing {
			rest = append(rest, frame...)
		}
	}
	s.off = true
	s.queue = nil
	s.tries = 0
	return rest
}

const (
	// maxStray is the size of the largest frame. A longer series of stray bytes cannot be the rest of a
	// frame.
	maxStray = 257
	// wordLength letters at the start, or longText printable bytes in a row, count as text. Random
	// bytes begin with such a word once in 600 times, and with such a text once in 100,000 times.
	wordLength = 4
	longText   = 12
)

// strays tracks the bytes from a stick that belong to no frame. The receiver must skip them (INS12350).
// Usually they are noise from a reset, or the rest of a frame whose start was missed. But they may also
// be the start of a different protocol, so the most recent ones are kept.
type strays struct {
	run   []byte // the stray bytes since the last frame, ACK, NAK or CAN
	count int    // number of stray bytes since the last valid frame
}

// add records a stray byte, and reports whether the stick is using a different protocol. There are
// three signs: a boot loader prints text, XMODEM repeats "C" to ask for a file, and a Zniffer sends
// many bytes without a valid frame.
func (s *strays) add(b byte) (isOther bool) {
	s.run = append(s.run, b)
	s.count = s.count + 1
	text := s.run
	for i, c := range s.run {
		if !isPrintable(c) && c != '\r' && c != '\n' {
			text = s.run[i+1:]
		}
	}
	isWord := len(s.run) == wordLength && !bytes.ContainsFunc(s.run, func(c rune) bool { return c|0x20 < 'a' || c|0x20 > 'z' })
	hasWholeLine := isPrintable(b) && bytes.Contains(text, []byte("\r\n"))
	isText := isWord || len(text) >= longText || hasWholeLine
	isXMODEM := bytes.HasSuffix(text, []byte("CCC"))
	return s.count > maxStray || isText || isXMODEM
}

func isPrintable(b byte) bool { return ' ' <= b && b <= '~' }

// drain returns s.run and clears it.
func (s *strays) drain() []byte {
	run := s.run
	s.run = nil
	return run
}

// isResetACK reports whether b counts as the ACK of a soft reset. From SDK 7.19 on, a stick restarts
// while it is still sending that byte, so the upper four bits are random.
func isResetACK(b byte) bool { return b&0x0f == ack }
