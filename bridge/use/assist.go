package use

import (
	"github.com/serialspan/serialspan/bridge/internal/stream/age"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// AssistState says whether a use with session.AssistBoth or session.AssistZigbee acknowledges the
// frames of its program.
type AssistState uint8

// The states of an assisted use. For Z-Wave, AssistOff and AssistRefused last until the program opens the device
// again. For Zigbee, AssistOff lasts until the program resets the stick.
const (
	AssistNone    AssistState = iota // not requested
	AssistOn                         // on, or will be at the next open
	AssistOff                        // off: the program or the stick uses a different protocol, or the agent was killed
	AssistRefused                    // off: the device's host runs an older version, or the device is not suitable
)

// String returns the name of the state in the control API.
func (s AssistState) String() string { return [...]string{"", "on", "off", "refused"}[s] }

// maxFinish limits how long an assisted use tries to deliver its last frames after the program has closed. The next
// program has to wait for that, and the hold time of an assisted session would be too long a wait.
const maxFinish = session.DefaultHold

// assist acknowledges the frames of a Z-Wave or Zigbee program on the program's own host. All bytes of the use pass
// through it. Use.mu is held during describe, but not during the other methods.
type assist interface {
	// send handles the bytes that the program has passed to Use.Send.
	send(p []byte, written age.Stamp) error
	// write handles bytes from the owner, and writes the result to the Sink.
	write(to link.Sink, p []byte) (int, error)
	// apply handles a control from the owner, in order with the surrounding bytes.
	apply(c session.Control)
	// describe sets the fields of an OPEN that ask the owner for its side of the assist.
	describe(o *session.Open)
	// accepted is called for each ACCEPT, before the link gets its stream.
	accepted(a session.Accept, from Target)
	// sessionBegins is called after accepted if the session is new. At that point send can use the session.
	sessionBegins()
	sessionEnds()
	// handlesGap is called for the gap between two sessions. If it returns true, the use does not report the gap,
	// and the assist does so only if data was really lost.
	handlesGap() bool
	// status returns the state, and for AssistOff and AssistRefused the reason.
	status() (AssistState, string)
	// noteStateLost tells the assist that the program has used the device before, and that the assist's state from
	// that time is lost.
	noteStateLost()
	// start is called when the use starts. After stop has returned, no timer writes to the program.
	start() (stop func())
	save(to *Saved)
}

// newAssist returns the assist that the options ask for, or nil.
func (u *Use) newAssist() assist {
	switch u.Assist {
	case session.AssistBoth:
		return newZWaveHost(u, &SavedAssist{})
	case session.AssistZigbee:
		return newZigbeeHost(u)
	}
	return nil
}

// restoreAssist continues the assist of a saved use. It does so even if the configuration no longer asks for an
// assist, because the owner still runs its side. The use must already have the restored link.
func (u *Use) restoreAssist(from *Saved) {
	switch {
	case from.Assist != nil:
		u.Assist = session.AssistBoth
		u.assist = newZWaveHost(u, from.Assist)
	case from.Zigbee != nil:
		h := newZigbeeHost(u)
		u.Assist = session.AssistZigbee
		u.assist = h
		h.restore(from.Zigbee)
	case u.Assist == session.AssistBoth:
		u.assist.noteStateLost()
	}
}
