package zwave

import "time"

// Host is the state machine on the program's side of the network. The zero value is ready for use. It
// is not safe for concurrent use.
type Host struct {
	off           bool
	program, node splitter
	last          []byte // the last frame from the stick, kept in case the program asks for a retransmission
	repeats       int    // how many times last was retransmitted to the program
	aborted       bool   // the program's most recent frame was an abort
	gaveUp        bool   // see GaveUp

	// sending is the send command that Host has acknowledged. It is cleared when the program sends
	// another frame, other than an abort.
	sending       pendingSend
	isSessionLost bool // the session that carried sending has ended
}

// maxRepeats is how many times a frame is retransmitted (INS12350, 6.3).
const maxRepeats = 3

// IsOff reports whether all bytes pass unchanged; see "Other protocols" in the package comment.
func (h *Host) IsOff() bool { return h.off }

// SwitchOff makes all bytes pass unchanged from now on. Call it if the owner does not run a Stick.
func (h *Host) SwitchOff() { h.off = true }

// GaveUp reports whether the program has aborted a command and then sent another frame, since the last
// call. The program then no longer waits for any of its earlier frames, so the caller must drop those
// that are still in flight. An abort alone is not enough: the program may still be waiting for the
// command's result.
func (h *Host) GaveUp() bool {
	gaveUp := h.gaveUp
	h.gaveUp = false
	return gaveUp
}

// Missed drops an incomplete frame from the stick. Call it when bytes from the stick were lost.
func (h *Host) Missed() { h.node.buf = nil }

// HostState is the state of a Host, to continue it in another process.
type HostState struct {
	Off           bool
	Program, Node []byte // the incomplete frames from the program and from the owner
	Last          []byte // the last frame from the stick
}

// State returns the state for NewHost.
func (h *Host) State() HostState {
	return HostState{Off: h.off, Program: h.program.buf, Node: h.node.buf, Last: h.last}
}

// NewHost returns a Host with the state of an earlier one.
func NewHost(s HostState) Host {
	return Host{off: s.Off, program: splitter{buf: s.Program}, node: splitter{buf: s.Node}, last: s.Last}
}

// Reach says whether frames can reach the stick.
type Reach uint8

// The values of Reach.
const (
	Near    Reach = iota // frames reach the stick
	Cut                  // the owner is unreachable; the stick itself may be working
	Missing              // the stick is unplugged
)

// FromProgram handles bytes from the program. The caller must send answer back to the program
// immediately. It must send each frame of forward to the owner, and drop the frame once it is older
// than its Patience.
//
// While the stick is missing, frames are neither acknowledged nor forwarded, so the program retransmits
// them.
//
// While the owner is unreachable, only a soft reset is ignored in this way. A program sends a reset
// after it has given up on a command, to find out whether the stick still works. If the reset were
// acknowledged, Z-Wave JS would conclude that the stick works. It would then repeat the command when
// the connection is back, however late.
func (h *Host) FromProgram(now time.Duration, data []byte, reach Reach) (answer []byte, forward [][]byte) {
	if h.off {
		return nil, [][]byte{h.program.flush(data)}
	}

	for _, p := range h.program.split(now, data) {
		switch p.kind {
		case sof:
			isAbort := command(p.data) == sendDataAbort
			if h.aborted && !isAbort {
				h.gaveUp = true
			}
			h.aborted = isAbort
			if !isAbort {
				h.sending = pendingSend{}
				h.isSessionLost = false
			}

			if reach == Near || (reach == Cut && command(p.data) != softReset) {
				answer = append(answer, ack)
				forward = append(forward, p.data)
				if isSend(p.data) {
					h.sending = pendingSend{frame: p.data, at: now}
				}
			}
		case damaged:
			answer = append(answer, nak)
		case nak, can:
			if h.last != nil && h.repeats < maxRepeats {
				h.repeats++
				answer = append(answer, h.last...)
			}
		case foreign:
			h.off = true
			forward = append(forward, p.data)
		}
	}
	return answer, forward
}

// FromNode handles bytes from the owner, and returns the bytes for the program.
func (h *Host) FromNode(data []byte) (forward []byte) {
	if h.off {
		return h.node.flush(data)
	}
	// The session delivers all bytes, but maybe late, so there is no time limit for a frame.
	for _, p := range h.node.split(h.node.begun, data) {
		switch p.kind {
		case sof:
			h.last = p.data
			h.repeats = 0
			h.sending.noteReply(p.data)
			forward = append(forward, p.data...)
		case foreign:
			h.off = true
			forward = append(forward, p.data...)
		}
	}
	return forward
}
