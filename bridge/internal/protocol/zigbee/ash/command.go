package ash

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// Patience is how long a command may take to reach the stick. ZHA gives up after 10 s.
	Patience = 6 * time.Second
	// unrefusablePatience replaces Patience for a command that HostSide cannot refuse.
	unrefusablePatience = 9 * time.Second
	// refuseMargin is how long HostSide waits after the deadline before it refuses a command. It leaves
	// time for the response to a command that reached the stick just in time.
	refuseMargin = time.Second
	// overdueAfter is how long a response may be missing before the caller should check the stream.
	// Without that check, a broken idle stream is detected only after the host has timed out.
	overdueAfter = time.Second
	// overdueCheck is how often HostSide checks a command that is overdue.
	overdueCheck = 250 * time.Millisecond
	// forgetAfter is when HostSide stops waiting for a response. It is longer than any host waits.
	forgetAfter = 30 * time.Second
	// unreadTime is the time within which a restarted agent reads the bytes that the host wrote during
	// the restart.
	unreadTime = time.Second
)

// commands tracks the host's commands. Their numbers keep increasing across runs and sessions.
type commands struct {
	Last, LastRefused uint64   // numbers of the latest command, and of the latest refused command
	Waiting           *command // the latest command; nil once it is answered or given up
	Refusing          bool     // HostSide refuses commands immediately, until the stick is reachable again
}

// command is an EZSP command of the host that has no response yet.
type command struct {
	Frame    []byte
	Taken    time.Duration // when HostSide received the command
	Sent     bool
	Returned bool // the owner has already dropped the command once
}

func (c *command) deadline() time.Duration {
	if hasPlainHeader(c.Frame) {
		return c.Taken + Patience
	}
	return c.Taken + unrefusablePatience
}

// acceptResponse records the response to the command with this number, and reports whether to pass it
// to the host. The response to a refused command is dropped, because Zigbee2MQTT would mistake it for
// the response to the next command.
func (c *commands) acceptResponse(number uint64) bool {
	if number == c.Last {
		c.Waiting = nil
	}
	return number > c.LastRefused
}

// noteAdopted marks the waiting command as unsent, unless the stick has received it. lastTaken is the
// number of the last command that the stick received in an earlier session.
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

// IsOverdue reports whether a response has been missing for so long that the caller should check the
// stream.
func (h *HostSide) IsOverdue(now time.Duration) bool {
	c := h.s.Commands.Waiting
	return c != nil && now >= c.Taken+overdueAfter
}

// AddSleep adds a time during which the caller's clock was paused to the age of the waiting command.
// The host was paused too, and is still waiting. So the command ages at most until its deadline: it can
// be refused, but is not forgotten.
func (h *HostSide) AddSleep(now, slept time.Duration) {
	if c := h.s.Commands.Waiting; c != nil {
		c.Taken -= min(slept, max(c.deadline()-now, 0))
	}
}

func (h *HostSide) handleCommand(now time.Duration, p []byte) {
	c := &h.s.Commands
	c.Last++
	c.Waiting = &command{Frame: p, Taken: now}
	if now < h.unreadUntil {
		c.Waiting.Taken = h.unreadSince
		h.unreadUntil = 0
	}
	h.serveCommand(now)
}

// serveCommand sends the waiting command, refuses it, or stops waiting for its response.
func (h *HostSide) serveCommand(now time.Duration) {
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

// handleDropped handles the owner's report that a command will never reach the stick.
func (h *HostSide) handleDropped(now time.Duration, number uint64) {
	switch w := h.s.Commands.Waiting; {
	case w == nil || number != h.s.Commands.Last:
	case w.Returned:
		h.s.Commands.Refusing = !h.IsConnected
		h.refuse(now)
	default: // try once more: the deadline may have come from an old reading of the owner's clock
		w.Sent = false
		w.Returned = true
	}
}

// refuse fails the waiting command with an EZSP error response. If that is not possible, it fails the
// run.
func (h *HostSide) refuse(now time.Duration) {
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

// drift is the inverse of the largest relative difference between the clock rates of two computers:
// 1/5000 is 200 ppm.
const drift = 5000

// ownerClock estimates the owner's clock. The estimate is a lower bound, so a deadline that is computed
// from it never expires too late.
type ownerClock struct {
	isKnown         bool
	readAt, reading time.Duration // at our time readAt, the owner's clock showed at least reading
}

// note records a reading of the owner's clock, if it raises the estimate. A reading that was delayed by
// an outage therefore changes nothing.
func (c *ownerClock) note(now time.Duration, clockMillis uint64) {
	if !c.isKnown || clockMillis > c.at(now) {
		*c = ownerClock{true, now, fromMillis(clockMillis)}
	}
}

// at returns a lower bound for the owner's clock at our time t, in ms.
func (c *ownerClock) at(t time.Duration) uint64 {
	since := t - c.readAt
	return millis(c.reading + since - since.Abs()/drift)
}
