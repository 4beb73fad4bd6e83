// Package incident describes things that happen to a program or a device, at the moment when the
// consumer or the owner notices them. The agent turns each Incident into an event.
//
// The package contains only data types and texts. Package client exports them under public names.
package incident

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Kind is the kind of the event, as in `serialspan events --json`.
type Kind string

// The kinds of incidents. When you add one, add it to IsKnown too.
const (
	Outage Kind = "outage" // bytes did not flow for a time, and the program was not hung up
	Hangup Kind = "hangup" // a program was hung up or refused, or its session was abandoned
	Taken  Kind = "taken"  // a program took the device from another program
	Gap    Kind = "gap"    // bytes were lost
	Reset  Kind = "reset"  // the device was reset or replugged
	Assist Kind = "assist" // an assist responded on behalf of a program or a device, or stopped doing so
	Modbus Kind = "modbus" // something happened on a Modbus bus
)

// IsKnown reports whether k is one of the constants.
func (k Kind) IsKnown() bool {
	return slices.Contains([]Kind{Outage, Hangup, Taken, Gap, Reset, Assist, Modbus}, k)
}

// MinOutage is the shortest outage that is reported. A change of path replaces the stream within
// milliseconds, which no program notices.
const MinOutage = time.Second

// Incident describes one occurrence, such as an outage or a gap. The code that detects it sets the
// fields from Kind to Direction. The use.Use or the device that forwards it sets the remaining fields.
type Incident struct {
	Kind Kind `json:"kind"`
	// Text is shown after the device's name, and has the form "cause" or "cause; next step". Incidents
	// with the same Text are counted as repeats of one event, so Text uses placeholders for values that
	// vary: {time} for Lasted, {count} for Count, and {program} for Program.
	Text   string        `json:"text"`
	Wrong  bool          `json:"wrong,omitempty"`     // the incident needs an operator's attention
	Lasted time.Duration `json:"lasted_ns,omitempty"` // its duration; a repeated event shows the shortest and the longest
	Count  uint64        `json:"count,omitempty"`     // a quantity, such as lost bytes; a repeated event shows the sum
	// Direction is the direction in which bytes were lost, if Kind is Gap.
	Direction Direction `json:"direction,omitempty"`

	// Device is the name under which the owner publishes the device, or else the name that the consumer
	// requested.
	Device string `json:"device"`
	// Owner is the device's host. Zero means this host if the owner reports the incident, and unknown
	// otherwise.
	Owner identity.NodeID `json:"owner,omitzero"`
	// Program describes the affected program, for example "the program at /run/serialspan/lock".
	Program string `json:"program,omitempty"`
	// Way is the kind of the program's session, such as "pty" or "console".
	Way string `json:"way,omitempty"`
	// HasGateway is true if a consumer reports the incident, and the device is behind a gateway.
	HasGateway bool `json:"gateway,omitempty"`
	// Consumer is the program's host. It is set when an owner reports an incident about a session.
	Consumer identity.NodeID `json:"-"`

	problem problem.Code // see FromProblem
}

// Direction is the direction in which the bytes of a gap were travelling.
type Direction string

// The values of Direction.
const (
	ToDevice   Direction = "to_device"
	FromDevice Direction = "from_device"
	Both       Direction = "both"
)

// TooOld is the reason for a gap of bytes that were dropped as stale.
const TooOld = "they were too old after an outage"

// TooOldBehindLine is the reason for a gap of bytes that exceeded max_stale while waiting for a
// congested link.
const TooOldBehindLine = "they were too old after waiting on a congested link"

// SignalsDropped returns the incident for pulses, breaks or resets that have exceeded max_stale.
func SignalsDropped() Incident {
	return Incident{Kind: Gap, Direction: ToDevice, Text: "a DTR or RTS pulse, a break or a reset from {program} was dropped: it was older than max_stale"}
}

// Replayed returns the incident for the device's data of an outage beyond the hold time. oldest is the age of its first byte.
func Replayed(oldest time.Duration) Incident {
	return Incident{Kind: Outage, Text: "{program} only listens, so it got the data of the outage, whose oldest byte was {time} old", Lasted: oldest}
}

// StoodStill is the text for a host on which SerialSpan was paused. The caller puts a description of the
// host in front of it.
const StoodStill = " was suspended for {time}, or SerialSpan was paused there"

// Lost returns the incident for a gap of up to n bytes. n is 0 if the number is unknown. The reason why
// may be empty.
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
