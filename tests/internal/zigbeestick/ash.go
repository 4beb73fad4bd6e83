package zigbeestick

import "time"

// ASH parameters, from Silicon Labs' UG101. On a fast link, a stick gives up after 0.4 + 0.8 + 1.6 + 3.2 = 6 s
// without an acknowledgement.
const (
	window       = 5
	firstTimeout = 1600 * time.Millisecond
	leastTimeout = 400 * time.Millisecond
	mostTimeout  = 3200 * time.Millisecond
	maxTimeouts  = 4
	notReadyTime = time.Second
	bootTime     = time.Second
)

// Control bytes, and their bits.
const (
	controlACK    = 0x80
	controlNAK    = 0xa0
	controlRST    = 0xc0
	controlRSTACK = 0xc1
	controlERROR  = 0xc2
	bitRepeated   = 0x08 // in DATA frames
	bitNotReady   = 0x08 // in ACK and NAK frames

	ashVersion      = 2
	softwareReset   = 0x0b
	tooManyTimeouts = 0x51
)

type ashState int

const (
	booting ashState = iota
	connected
	failed
)

// ash implements the stick's side of ASH, the link layer that carries EZSP frames.
type ash struct {
	*board
	ezsp     ezsp
	unframer unframer
	state    ashState
	bootedAt time.Duration

	expected  byte // number of the host's next frame
	owesACK   bool
	rejecting bool // a NAK was sent, and no good frame has come since

	unacked   [][]byte
	first     byte          // number of unacked[0]
	sentAt    time.Duration // when the wait for an acknowledgement began
	timeout   time.Duration
	timeouts  int           // consecutive timeouts
	heldUntil time.Duration // callbacks are held until then, because the host is not ready
}

func (a *ash) receive(p []byte) {
	for _, b := range p {
		body, intact := a.unframer.take(b)
		switch {
		case len(body) == 0, a.state == booting:
		case intact && body[0] == controlRST:
			a.note(Reset, 0)
			*a = ash{board: a.board, ezsp: ezsp{board: a.board}, bootedAt: a.now + bootTime, timeout: firstTimeout}
		case a.state == failed:
			a.output = appendFrame(a.output, controlERROR, ashVersion, tooManyTimeouts)
		case !intact || body[0] >= controlRST || !a.takeAcknowledgement(body[0]&7):
			a.reject(body[0])
		case body[0] < controlACK:
			a.takeData(body[0], body[1:])
		default:
			a.heldUntil = 0
			if body[0]&bitNotReady != 0 {
				a.heldUntil = a.now + notReadyTime
			}
			if body[0] >= controlNAK {
				a.repeat()
			}
		}
	}
}

// takeAcknowledgement processes an acknowledgement number. It returns false if the number covers a frame that was
// never sent.
func (a *ash) takeAcknowledgement(next byte) bool {
	n := int((next - a.first) & 7)
	if n > len(a.unacked) {
		return false
	}
	if n > 0 {
		a.timeout = min(max(a.timeout*7/8+(a.now-a.sentAt)/2, leastTimeout), mostTimeout)
		a.unacked, a.first, a.sentAt, a.timeouts = a.unacked[n:], next, a.now, 0
	}
	return true
}

func (a *ash) takeData(control byte, data []byte) {
	switch {
	case control>>4 == a.expected:
		a.expected, a.owesACK, a.rejecting = (a.expected+1)&7, true, false
		a.ezsp.command(whiten(data))
	case control&bitRepeated != 0:
		a.owesACK = true
	default:
		a.reject(control)
	}
}

// reject sends a NAK for a bad DATA frame, unless one is already outstanding.
func (a *ash) reject(control byte) {
	if control < controlACK && !a.rejecting {
		a.rejecting = true
		a.output = appendFrame(a.output, controlNAK|a.expected)
	}
}

func (a *ash) repeat() {
	for i := range a.unacked {
		a.send(i, bitRepeated)
	}
	a.sentAt = a.now
}

func (a *ash) send(i int, repeated byte) {
	a.owesACK = false
	a.output = appendFrame(a.output, (a.first+byte(i))&7<<4|repeated|a.expected, whiten(a.unacked[i])...)
}

func (a *ash) hear(from packet) {
	if a.state == connected {
		a.ezsp.hear(from)
	}
}

func (a *ash) work() time.Duration {
	if a.state == booting {
		if a.now < a.bootedAt {
			return a.bootedAt
		}
		a.state = connected
		a.output = appendFrame(append(a.output, cancel), controlRSTACK, ashVersion, softwareReset)
	}

	if a.state == connected && len(a.unacked) > 0 && a.now >= a.sentAt+a.timeout {
		a.timeOut()
	}
	if a.state == failed {
		return 0
	}

	due := a.ezsp.work()
	for len(a.unacked) < window {
		frame := a.ezsp.next(a.now >= a.heldUntil)
		if frame == nil {
			break
		}
		if len(a.unacked) == 0 {
			a.sentAt = a.now
		}
		a.unacked = append(a.unacked, frame)
		a.send(len(a.unacked)-1, 0)
	}

	if a.owesACK {
		a.owesACK = false
		a.output = appendFrame(a.output, controlACK|a.expected)
	}

	if len(a.unacked) > 0 && (due == 0 || a.sentAt+a.timeout < due) {
		return a.sentAt + a.timeout
	}
	return due
}

func (a *ash) timeOut() {
	a.timeout, a.timeouts = min(2*a.timeout, mostTimeout), a.timeouts+1
	if a.timeouts < maxTimeouts {
		a.repeat()
		return
	}
	a.state = failed
	a.note(GaveUp, 0)
	a.output = appendFrame(a.output, controlERROR, ashVersion, tooManyTimeouts)
}

func (a *ash) isIdle() bool { return len(a.unacked) == 0 && a.ezsp.isIdle() }
