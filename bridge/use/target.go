package use

import (
	"cmp"
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// Target describes where a device is. It is the result of resolving the device's name.
type Target struct {
	Owner  identity.NodeID
	Node   string // the owner's host name, for messages; may be empty
	Device string // the device's name on its owner
	Stick  registry.Hardware
	Line   line.Settings // current line settings according to the registry; may be zero
	// RuleLine holds the line settings from the device's rule. It is zero if the owner does not publish them.
	RuleLine line.Settings
	InUse    bool // the device is in use according to the registry
	// Kind and Profile are the device's kind and profile according to the registry. They may be empty.
	Kind, Profile string
	// RoundTrip is the latest round-trip time to the owner, or 0 if it is unknown. The deadlines for connecting are
	// extended to allow for it.
	RoundTrip time.Duration
	// Ticket is the latest reading of the owner's clock from traffic outside sessions. It may be zero.
	Ticket Ticket
	// IsModbus says that the device is a Modbus bus according to the registry.
	IsModbus bool
}

// ErrNoAnswer is wrapped by the error of an attempt to which the owner did not respond.
var ErrNoAnswer = errors.New("is not responding")

// node returns a name for the owner, for use in messages.
func (t Target) node() string { return cmp.Or(t.Node, t.Owner.Short()) }

// needsSetup reports whether the device is a Zigbee radio or an RFXtrx that gets its power from its host.
func (t Target) needsSetup() bool {
	return kinds.Of(t.Kind).NeedsSetup() && !profile.IsGateway(t.Stick.Path)
}

func (t Target) isSameDevice(o Target) bool { return t.Owner == o.Owner && t.Device == o.Device }

// TargetError explains why a name cannot currently be resolved to a device. It unwraps to the error from
// Config.Resolve.
type TargetError struct{ Err error }

// Error returns the text of the cause.
func (e *TargetError) Error() string { return e.Err.Error() }

// Unwrap returns the cause.
func (e *TargetError) Unwrap() error { return e.Err }

// withRuleLine fills in RuleLine if the owner does not publish it. Such an owner applies the rule's line settings to
// a new session that requests none and is the device's only user, so they can be read from the ACCEPT.
func withRuleLine(t Target, open session.Open, accept session.Accept) Target {
	getsRuleLine := !t.InUse && open.Line == "" && !open.Resume
	if t.RuleLine.IsZero() && getsRuleLine {
		t.RuleLine, _ = line.Parse(accept.Line) // zero if it is empty
	}
	return t
}

// RuleLine returns the line settings of the device's rule. They are zero if they are unknown, or if there is no session.
func (u *Use) RuleLine() line.Settings {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.target.RuleLine
}

// undecided is implemented by errors from Config.Resolve that may clear up shortly, such as those just after an
// agent has started.
type undecided interface{ IsUndecided() bool }

// isUndecided reports whether the device may still be found shortly.
func (e *TargetError) isUndecided() bool {
	var cause undecided
	return errors.As(e.Err, &cause) && cause.IsUndecided()
}
