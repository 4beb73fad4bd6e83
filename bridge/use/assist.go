package use

import (
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// AssistState says whether a use with session.AssistBoth or session.AssistZigbee acknowledges the
// frames of its application.
type AssistState uint8

// The states of an assisted use. For Z-Wave, AssistOff and AssistRefused last until the application
// opens the device again. For Zigbee, AssistOff lasts until it resets the stick.
const (
	AssistNone    AssistState = iota // not requested
	AssistOn                         // on, or will be at the next open
	AssistOff                        // off: program or stick speaks another protocol, or the agent was killed
	AssistRefused                    // off: the device's node is older, or the device does not fit
)

// String returns the state's word in the control API.
func (s AssistState) String() string { return [...]string{"", "on", "off", "refused"}[s] }

// maxFinish is how long the last frames may take after the application has closed. The
// next application waits for them, and the hold time of an assisted session is too long
// for that.
const maxFinish = session.DefaultHold

// assist answers a radio's program on the program's node. All bytes of the use pass it. Use.mu is
// held only for describe.
type assist interface {
	// send is Use.Send.
	send(p []byte) error
	// write is Write of the Sink, for bytes of the owner.
	write(to link.Sink, p []byte) (int, error)
	// apply takes each control of the owner, in its place among the bytes.
	apply(c session.Control)
	// describe asks for the owner's part.
	describe(o *session.Open)
	// accepted takes each ACCEPT, before the link has its stream.
	accepted(a session.Accept, from Target)
	// sessionBegins follows accepted for a new session, when send can use it.
	sessionBegins()
	sessionEnds()
	// handlesGap is asked about the gap between two sessions. True: the assist reports it, if it loses anything.
	handlesGap() bool
	// status returns the state, and for AssistOff and AssistRefused the reason.
	status() (AssistState, string)
	// noteStateLost says that the application has used the device before, and that the state of that time is lost.
	noteStateLost()
	// start is called when the use starts. After stop, the application gets nothing from a timer.
	start() (stop func())
	save(to *Saved)
}

// newAssist returns the assist that the options ask for; nil: none.
func (u *Use) newAssist() assist {
	switch u.Assist {
	case session.AssistBoth:
		return newZWaveHost(u, &SavedAssist{})
	case session.AssistZigbee:
		return newZigbeeHost(u)
	}
	return nil
}

// restoreAssist continues the assist of a saved use, even if the configuration has none any more: the
// owner still does its part. The use has the restored link.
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
