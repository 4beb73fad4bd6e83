// Package incident describes what has happened to a program or a device, at the moment when the
// consumer or the owner notices it. The agent makes an event of each Incident.
//
// It has only values. Package client gives them a public name.
package incident

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Kind is the kind of the event, as in `serialspan events --json`.
type Kind string

// The kinds. Add a new one to IsKnown too.
const (
	Outage Kind = "outage" // bytes did not flow for a time, and the program was not hung up
	Hangup Kind = "hangup" // a program was hung up or refused, or its session was given up
	Taken  Kind = "taken"  // a program took the device from another
	Gap    Kind = "gap"    // bytes were lost
	Reset  Kind = "reset"  // the device was reset or replugged
	Assist Kind = "assist" // an assist has answered for a program or a device, or has stopped doing so
	Modbus Kind = "modbus" // something happened on a Modbus bus
)

// IsKnown reports whether k is one of the constants.
func (k Kind) IsKnown() bool {
	return slices.Contains([]Kind{Outage, Hangup, Taken, Gap, Reset, Assist, Modbus}, k)
}

// MinOutage is the shortest outage that is reported. A change of the path replaces the stream within
// milliseconds, and no program notices that.
const MinOutage = time.Second

// Incident is one thing that has happened. The code that notices it sets the first group of fields.
// The use or the device that passes it on sets the second.
type Incident struct {
	Kind Kind `json:"kind"`
	// Text is a sentence that follows the device's name: "cause" or "cause; next step". Incidents
	// with the same Text are counted as repeats of one event. So numbers that change stand in it as
	// {time} for Lasted and {count} for Count. {program} stands for Program.
	Text   string        `json:"text"`
	Wrong  bool          `json:"wrong,omitempty"`     // a person should do something about it
	Lasted time.Duration `json:"lasted_ns,omitempty"` // repeats show the shortest and the longest
	Count  uint64        `json:"count,omitempty"`     // such as bytes; repeats show the sum
	// Direction is that of the lost bytes of a Gap.
	Direction Direction `json:"direction,omitempty"`

	Device  string          `json:"device"`            // its name at the owner, or the name that was asked for
	Owner   identity.NodeID `json:"owner,omitzero"`    // zero: this node for the owner's incidents, else not known
	Program string          `json:"program,omitempty"` // "the program at /run/serialspan/lock"
	Way     string          `json:"way,omitempty"`     // the kind of its session: "pty", "console"
	// Consumer is the program's node, in the owner's incidents about a session.
	Consumer identity.NodeID `json:"-"`
}

// Direction says which bytes a gap has.
type Direction string

// The directions.
const (
	ToDevice   Direction = "to_device"
	FromDevice Direction = "from_device"
	Both       Direction = "both"
)

// TooOld is the reason for a gap of bytes that were dropped as stale.
const TooOld = "they were too old after an outage"

// TooOldBehindLine is the cause of a gap by max_stale on a full line.
const TooOldBehindLine = "they were too old after waiting on a congested link"

// StoodStill follows the name of a host on which SerialSpan has not run for a time.
const StoodStill = " was suspended for {time}, or SerialSpan was paused there"

// Lost returns the incident for a gap of up to n bytes; 0: the number is not known. why may be empty.
func Lost(d Direction, n uint64, why string) Incident {
	text := "up to {count} bytes "
	if n == 0 {
		text = "an unknown number of bytes "
	}
	switch d {
	case ToDevice:
		text += "from {program} to the device"
	case FromDevice:
		text += "from the device to {program}"
	default:
		text += "in both directions between {program} and the device"
	}
	if n == 0 {
		text += " may have been lost"
	} else {
		text += " were lost"
	}
	if why != "" {
		text += ": " + why
	}
	return Incident{Kind: Gap, Text: text, Count: n, Direction: d}
}
