package zwave

import "time"

// Host is the machine beside the program. The zero value is ready for use. It is not safe for
// concurrent use.
type Host struct {
	off           bool
	program, node splitter
	last          []byte // the last frame from the stick, for the program to ask for again
	repeats       int    // how many times the program got it again
	aborted       bool   // the program's last frame aborts a command
	gaveUp        bool   // see GaveUp

	sending       pendingSend // from when it was acknowledged, until the program goes on with another frame
	isSessionLost bool        // its session has ended
}

// maxRepeats is how many times a frame is repeated (INS12350, 6.3).
const maxRepeats = 3

// IsOff reports whether all bytes pass unchanged; see "Other protocols" in the package comment.
func (h *Host) IsOff() bool { return h.off }

// SwitchOff makes all bytes pass unchanged from now on. Call it if the stick's node has no Stick.
func (h *Host) SwitchOff() { h.off = true }

// GaveUp reports whether the program has aborted a command and then sent another frame, since the
// last call. It waits for none of its earlier frames then, so drop those that are still on their
// way. An abort alone does not say that: the program may still wait for the command's result.
func (h *Host) GaveUp() bool {
	gaveUp := h.gaveUp
	h.gaveUp = false
	return gaveUp
}

// Missed drops an unfinished frame of the stick. Call it when bytes of the stick were lost.
func (h *Host) Missed() { h.node.buf = nil }

// HostState is the state of a Host, to continue it in another process.
type HostState struct {
	Off           bool
	Program, Node []byte // unfinished frames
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
	Cut                  // the stick's node is out of reach; the stick itself may work
	Missing              // the stick is unplugged
)

// FromProgram handles bytes of the program. Send answer back to the program at once. Send
// each frame of forward to the stick's node, and drop it when it is older than its
// Patience.
//
// While the stick is missing, frames are neither acknowledged nor forwarded, so the program repeats
// them.
//
// While the stick's node is out of reach, this is true only for a reset. A program sends
// one after it has given up a command, to find out whether the stick still works. If the
// reset were acknowledged, Z-Wave JS would believe that, and repeat the command when the
// connection is back, however late.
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

// FromNode handles bytes from the stick's node, and returns the bytes for the program.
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
