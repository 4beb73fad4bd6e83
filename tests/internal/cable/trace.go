package cable

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/line"
)

// Event is a byte, break or modem line change observed at the device's UART.
type Event struct {
	// What is a byte, "break", or the outputs after an edge.
	What string
	// Lines holds the line settings that a byte was sent with. In a Model's trace, it lists all acceptable
	// settings.
	Lines []line.Settings
	// Optional is set in a Model's trace for an event that a race may prevent.
	Optional bool
}

// Byte returns the event for a byte sent with the given line settings.
func Byte(b byte, inForce line.Settings) Event {
	return Event{What: string(rune(b)), Lines: []line.Settings{inForce}}
}

// Edge returns the event for a change of DTR or RTS that leaves the given outputs on.
func Edge(on line.ModemLines) Event { return Event{What: "[" + on.String() + "]"} }

// Break returns the event for the start of a break.
func Break() Event { return Event{What: "break"} }

// String formats the event, for example as "a@9600n81" or "[dtr+rts]".
func (e Event) String() string {
	text := e.What
	if e.Lines != nil {
		text += "@" + join(e.Lines, "|")
	}
	if e.Optional {
		text += "?"
	}
	return text
}

// Trace is a list of events, oldest first.
type Trace []Event

// String returns the events separated by spaces.
func (t Trace) String() string { return join(t, " ") }

// LastEdge returns the latest change of DTR or RTS. Both are off at first.
func (t Trace) LastEdge() Event {
	for _, e := range slices.Backward(t) {
		if strings.HasPrefix(e.What, "[") && e.Lines == nil {
			return e
		}
	}
	return Edge(0)
}

// Allows compares the observed trace seen with the expected trace t. complete reports a full match, and possible
// reports that seen is a full match or a prefix of one.
func (t Trace) Allows(seen Trace) (complete, possible bool) {
	if len(seen) == 0 {
		return !slices.ContainsFunc(t, func(e Event) bool { return !e.Optional }), true
	}
	if len(t) == 0 {
		return false, false
	}
	if t[0].What == seen[0].What && (t[0].Lines == nil || slices.Contains(t[0].Lines, seen[0].Lines[0])) {
		complete, possible = t[1:].Allows(seen[1:])
	}
	if t[0].Optional && !complete {
		without, possibleWithout := t[1:].Allows(seen)
		return without, possible || possibleWithout
	}
	return complete, possible
}

// Results of calls. A read returns the byte instead, and an error not listed here returns its message.
const (
	OK      = "ok"
	HungUp  = "hung up"
	Busy    = "busy"
	Refused = "refused"
	NoCall  = "no such call"
	Closed  = "closed" // result of "view" when no port is open
)

// View returns what a program reads back from an open port. modem is empty if it can't read the lines.
func View(shown line.Settings, modem string) string {
	return strings.TrimSpace(fmt.Sprintf("%d%s %s", shown.Baud, strings.TrimPrefix(withBaud(shown, 1).String(), "1"), modem))
}

// Nominal rounds baud to one of the rates used in histories, if one is within 2 %. Linux treats such rates as
// equal (tty_termios_encode_baud_rate).
func Nominal(baud uint32) uint32 {
	for _, text := range speeds {
		if n, _ := strconv.ParseUint(text, 10, 32); isNear(uint32(n), baud) {
			return uint32(n)
		}
	}
	return baud
}

func isNear(a, b uint32) bool { return max(a, b)-min(a, b) <= max(a, b)/50 }

// CP2102N returns the actual baud rate that the Linux driver sets on this chip for a requested rate. The chip
// divides 24 MHz, or 6 MHz for up to 365 baud (CP2102N data sheet, "Baud Rate Generation").
func CP2102N(wanted uint32) uint32 {
	wanted = min(max(wanted, 300), 3_000_000)
	clock := uint32(24_000_000)
	if wanted <= 365 {
		clock /= 4
	}
	return clock / ((clock + wanted/2) / wanted)
}

func withBaud(s line.Settings, baud uint32) line.Settings {
	s.Baud = baud
	return s
}
