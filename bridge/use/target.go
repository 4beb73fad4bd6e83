package use

import (
	"cmp"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Target is where a device is: the result of resolving its name.
type Target struct {
	Owner  identity.NodeID
	Node   string // the owner's name, for people; may be empty
	Device string // the device's name at its owner
	Stick  registry.Hardware
	Line   line.Settings // in force, from the registry; may be zero
	// RuleLine are the line settings of the device's rule. Zero: its owner does not publish them.
	RuleLine line.Settings
	InUse    bool // the registry says that somebody uses the device
	// Kind and Profile are the device's, from the registry; they may be empty.
	Kind, Profile string
	// RoundTrip is the latest one to the owner; 0: it is not known. The deadlines of an attempt allow for it.
	RoundTrip time.Duration
}

// ErrNoAnswer is wrapped by the error of an attempt that the owner did not answer.
var ErrNoAnswer = errors.New("is not responding")

// node names the owner for people.
func (t Target) node() string { return cmp.Or(t.Node, t.Owner.Short()) }

// isZigbeeStick reports whether the device is a Zigbee radio that gets its power from its host.
func (t Target) isZigbeeStick() bool { return t.Kind == "zigbee" && !profile.IsGateway(t.Stick.Path) }

func (t Target) isSameDevice(o Target) bool { return t.Owner == o.Owner && t.Device == o.Device }

// TargetError says why a name leads to no device now. It unwraps to the error of
// Config.Resolve.
type TargetError struct{ Err error }

// Error returns the text of the cause.
func (e *TargetError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *TargetError) Unwrap() error { return e.Err }

// withRuleLine fills in RuleLine for an owner that does not publish it. Such an owner gives the
// rule's line to a new session that asks for none and has the device alone.
func withRuleLine(t Target, open session.Open, accept session.Accept) Target {
	getsRuleLine := !t.InUse && open.Line == "" && !open.Resume
	if t.RuleLine.IsZero() && getsRuleLine {
		t.RuleLine, _ = line.Parse(accept.Line) // zero if it is empty
	}
	return t
}

// undecided is a cause of a TargetError that may end in a moment, as at the start of an agent.
type undecided interface{ IsUndecided() bool }

// isUndecided reports whether the cause says that the device may still be found in a moment.
func (e *TargetError) isUndecided() bool {
	var cause undecided
	return errors.As(e.Err, &cause) && cause.IsUndecided()
}
