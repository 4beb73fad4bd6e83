// Package assist acknowledges the frames of a Z-Wave or Zigbee program on the program's own host. It runs the state
// machines of the packages zwave and ash between the program and a use.
//
// An assist has its own lock, and calls its Port while it holds that. The Zigbee assist has one timer.
package assist

import (
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// State says whether an assist acknowledges the frames of its program.
type State uint8

// The states. For Z-Wave, Off and Refused last until the program opens the device again. For Zigbee, Off lasts until
// the program resets the stick.
const (
	None    State = iota // not requested
	On                   // on, or will be at the next open
	Off                  // the program or the stick uses a different protocol, or the agent was killed
	Refused              // the device's host has not granted it
)

// Port is the use as an assist sees it.
type Port interface {
	// OpenLink returns the link to send on, or link.ErrClosed if the use has ended.
	OpenLink() (*link.Consumer, error)
	// Forward sends bytes that have passed the assist. After ageLimit they are useless; 0 means that this is unknown.
	Forward(p []byte, ageLimit time.Duration, written age.Stamp) (unsent int, err error)
	// DropHeld drops the forwarded bytes that have not entered a link yet.
	DropHeld()
	// Reach says how the use is connected.
	Reach() Reach
	// CountGap counts a gap of unknown size, and CountRefusals commands that the assist has refused.
	CountGap()
	CountRefusals(n int)
	Report(incident.Incident)
}

// Reach describes the connection between a use and its stick.
type Reach struct {
	HasSession, HasStream bool
	HasFailed             bool // the last attempt or stream has failed
	IsAway                bool // the owner has reported the stick unavailable
}

// Config holds the arguments of New. All fields are required.
type Config struct {
	Port Port // the use
	// Program is the program's own Sink. Output is the same, or a buffer before it.
	Program, Output link.Sink
	Slept           func() time.Duration // how long this host has been suspended so far
	Log             *slog.Logger         // that of the use
}

// Assist is the assist of one use. All bytes of the use pass through it. Only Describe may be called with a lock of the use.
type Assist interface {
	// Send handles a write of the program.
	Send(p []byte, written age.Stamp) error
	// Write handles bytes from the owner, and writes the result to the Sink.
	Write(to link.Sink, p []byte) (int, error)
	// Apply handles a control from the owner, in order with the surrounding bytes.
	Apply(c session.Control)
	// Describe sets the fields of an OPEN that ask the owner for its side of the assist.
	Describe(o *session.Open)
	// Accepted is called for each ACCEPT, before the link gets its stream.
	Accepted(a session.Accept, owner identity.NodeID)
	// SessionBegins is called after Accepted if the session is new. At that point Send can use the session.
	SessionBegins()
	SessionEnds()
	// HandlesGap is called for the gap between two sessions. If it returns true, the use does not report the gap,
	// and the assist does so only if data was really lost.
	HandlesGap() bool
	// ResetsLostStick reports whether the assist makes the program reset a stick that has lost its power.
	ResetsLostStick() bool
	// Status returns the state, and for Off and Refused the reason.
	Status() (State, string)
	// NoteStateLost tells the assist that the program has used the device before, and that the assist's state from
	// that time is lost.
	NoteStateLost()
	// Start is called when the use starts. After stop has returned, no timer writes to the program.
	Start() (stop func())
	// Save returns the state for Restore. l is the suspended link.
	Save(l *link.Consumer) Saved
}

// Saved is the state of the assist of a suspended use. At most one field is set.
type Saved struct {
	ZWave  *SavedZWave
	Zigbee *SavedZigbee
}

// New returns the assist of the given kind, or nil if that has no part on the program's host.
func New(kind session.Assist, c Config) Assist {
	switch kind {
	case session.AssistBoth:
		return newZWaveHost(c, &SavedZWave{})
	case session.AssistZigbee:
		return newZigbeeHost(c)
	}
	return nil
}

// Restore continues the assist of a suspended use, whose link is l, and returns it with its kind. It does so even if
// the configuration now wants a different one, because the owner still runs its side.
func Restore(wanted session.Assist, c Config, from Saved, l *link.Consumer) (Assist, session.Assist) {
	switch {
	case from.ZWave != nil:
		return newZWaveHost(c, from.ZWave), session.AssistBoth
	case from.Zigbee != nil:
		h := newZigbeeHost(c)
		h.restore(from.Zigbee, l)
		return h, session.AssistZigbee
	}

	fresh := New(wanted, c)
	if wanted == session.AssistBoth {
		fresh.NoteStateLost()
	}
	return fresh, wanted
}
