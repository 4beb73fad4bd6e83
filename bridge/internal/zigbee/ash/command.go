package ash

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// Patience is how long a command may take to reach the stick. ZHA gives up after 10 s.
	Patience = 6 * time.Second
	// unrefusablePatience applies to a command that cannot be refused.
	unrefusablePatience = 9 * time.Second
	// refuseMargin after the deadline leaves time for the answer to a command that was just in time.
	refuseMargin = time.Second
	// overdueAfter is when a missing answer casts doubt on the stream. Without a check, a stream at
	// rest is given up later than the hosts wait.
	overdueAfter = time.Second
	// overdueCheck is how often Near looks at a command that is overdue.
	overdueCheck = 250 * time.Millisecond
	// forgetAfter is longer than any host waits for an answer.
	forgetAfter = 30 * time.Second
	// unreadTime is how soon a new process reads what the host wrote while there was none.
	unreadTime = time.Second
)

// commands are those of the host. Numbers go on over runs and sessions.
type commands struct {
	Last, LastRefused uint64
	Waiting           *command // the latest, until its answer
	Refusing          bool     // until the owner is back
}

type command struct {
	Frame    []byte
	Taken    time.Duration // when Near received the command
	Sent     bool
	Returned bool // the owner has dropped it before
}

func (c *command) deadline() time.Duration {
	if hasPlainHeader(c.Frame) {
		return c.Taken + Patience
	}
	return c.Taken + unrefusablePatience
}

// acceptResponse reports whether the host gets the answer to this command. Zigbee2MQTT would take the answer
// to a refused one for that of the next.
func (c *commands) acceptResponse(number uint64) bool {
	if number == c.Last {
		c.Waiting = nil
	}
	return number > c.LastRefused
}

// noteAdopted takes the number of the last command that the stick got in an earlier session.
func (c *commands) noteAdopted(lastTaken uint64) {
	if c.Waiting != nil {
		c.Waiting.Sent = lastTaken == c.Last
	}
}

func (c *commands) wake(now time.Duration) time.Duration {
	if c.Waiting == nil {
		return Never
	}
	return max(c.Waiting.Taken+overdueAfter, now+overdueCheck)
}

// IsOverdue reports whether an answer is missing for so long that the caller should check the stream.
func (h *Near) IsOverdue(now time.Duration) bool {
	c := h.s.Commands.Waiting
	return c != nil && now >= c.Taken+overdueAfter
}

// AddSleep adds a time in which the caller's clock has stood still to the age of the waiting command. The host
// has slept too and still waits, so the command becomes old enough to be refused, but not to be forgotten.
func (h *Near) AddSleep(now, slept time.Duration) {
	if c := h.s.Commands.Waiting; c != nil {
		c.Taken -= min(slept, max(c.deadline()-now, 0))
	}
}

func (h *Near) handleCommand(now time.Duration, p []byte) {
	c := &h.s.Commands
	c.Last++
	c.Waiting = &command{Frame: p, Taken: now}
	if now < h.unreadUntil {
		c.Waiting.Taken = h.unreadSince
		h.unreadUntil = 0
	}
	h.serveCommand(now)
}

// serveCommand sends the waiting command, or ends the wait for it.
func (h *Near) serveCommand(now time.Duration) {
	s := &h.s
	c, w := &s.Commands, s.Commands.Waiting
	canSend := s.Framed && h.clock.isKnown
	isReachable := canSend && h.IsConnected
	c.Refusing = c.Refusing && !isReachable
	switch {
	case w == nil:
	case !w.Sent && now >= w.deadline(), !w.Sent && c.Refusing && hasPlainHeader(w.Frame):
		c.Refusing = !isReachable
		h.refuse(now)
	case !w.Sent && canSend:
		w.Sent = true
		h.outbox.addControl(session.Control{
			Kind: session.KindZigbeeCommand, Number: c.Last, Frame: session.ModbusFrame(w.Frame), ClockMillis: h.clock.at(w.deadline()),
		})
	case !isReachable && now >= w.deadline()+refuseMargin && hasPlainHeader(w.Frame):
		c.Refusing = true
		h.refuse(now)
	case isReachable && now >= w.Taken+forgetAfter:
		c.Waiting = nil
	}
}

// handleDropped takes the owner's word that a command never reaches the stick.
func (h *Near) handleDropped(now time.Duration, number uint64) {
	switch w := h.s.Commands.Waiting; {
	case w == nil || number != h.s.Commands.Last:
	case w.Returned:
		h.s.Commands.Refusing = !h.IsConnected
		h.refuse(now)
	default: // its deadline may have come from an old reading of the owner's clock
		w.Sent = false
		w.Returned = true
	}
}

// refuse ends the waiting command.
func (h *Near) refuse(now time.Duration) {
	c := &h.s.Commands
	if !hasPlainHeader(c.Waiting.Frame) || h.s.backlogSize > maxBacklog {
		h.fail(now)
		return
	}
	h.queue(refusal(c.Waiting.Frame))
	c.Waiting = nil
	c.LastRefused = c.Last
	h.refusals++
}

// drift is the share by which the clocks of two machines may differ: 1/5000 is 200 ppm.
const drift = 5000

// ownerClock gives a lower bound of the owner's clock. So a deadline on it is never too late.
type ownerClock struct {
	isKnown         bool
	readAt, reading time.Duration // at our time read it showed at least shown
}

// note takes a reading. One that has waited for the end of an outage changes nothing.
func (c *ownerClock) note(now time.Duration, clockMillis uint64) {
	if !c.isKnown || clockMillis > c.at(now) {
		*c = ownerClock{true, now, fromMillis(clockMillis)}
	}
}

// at returns what the owner's clock shows at least at our time t, in ms.
func (c *ownerClock) at(t time.Duration) uint64 {
	since := t - c.readAt
	return millis(c.reading + since - since.Abs()/drift)
}
