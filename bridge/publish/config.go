package publish

import (
	"cmp"
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/standstill"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Config configures a Publisher.
type Config struct {
	// NodeName is what {{.Node}} in names stands for. Default "node".
	NodeName string
	// Policy says which devices are published, and how. Update changes it.
	Policy profile.Policy
	// Ports are this machine's ttys.
	Ports Ports
	// OwnAddresses returns where this node listens, each as [IP]:PORT or as a path. These are
	// refused as gateways. Default: none.
	OwnAddresses func() []string
	// WhyNoDial is called before each dial of a gateway, and may wait. If its result has a Cause, the gateway is
	// away for that reason. Default: each dial is made.
	WhyNoDial func(context.Context) problem.Problem
	// PollInterval is how often Discover is called even if Watch reports nothing.
	// Default: 30 s, or 1 s while Watch does not work.
	PollInterval time.Duration
	// Names are the sticks that have names on this machine, as the last process saved them by
	// OnNames.
	Names []Named
	// OnlyKnown limits the devices to the sticks of Names that have a unique serial number, until
	// AcceptAll. On another board, a port or a path leads to another stick. Default: no limit.
	OnlyKnown bool
	// OnlyAsked is for the Home Assistant app. While Ports.WhyUsersUnseen has a reason, a stick is published
	// only by a rule or a choice, if Policy.Asked has its name, or if it was opened before. Default: no limit.
	OnlyAsked bool
	// Restrictions are those that the last process saved by OnRestrictions.
	Restrictions []Restriction
	// RestrictionsLost says that the saved ones cannot be read. Then all counts as restricted that may have been.
	RestrictionsLost bool
	// OnRestrictions is called with all restrictions when one has changed, to save them. Default: a
	// restart forgets them.
	OnRestrictions func([]Restriction)
	// TTYRules is what the last process saved with OnTTYRules. Default: it is derived from Names and Restrictions.
	TTYRules TTYRules
	// TTYRulesLost says that the saved value cannot be read. Then no stick of Names counts as a rule's first.
	TTYRulesLost bool
	// OnTTYRules is called when the value has changed, to save it. Default: a restart forgets it.
	OnTTYRules func(TTYRules)
	// OnNames is called with all named sticks when one has changed, to save them. Default: a
	// restart forgets them.
	OnNames func([]Named)
	// USBBuses are those that the last process saved with OnUSBBuses.
	USBBuses []USBBus
	// OnUSBBuses is called with all known buses when they have changed, to save them. Default: after a
	// restart, port paths have the kernel's bus numbers.
	OnUSBBuses func([]USBBus)
	// OnChoices is called with Policy.Choices when they have changed, to save them. Default: a
	// restart forgets them.
	OnChoices func([]profile.Choice)
	// Handovers are those that the last process saved by OnHandovers. No two processes may get the same.
	Handovers map[string][]byte
	// OnHandovers is called at the end of Run if Zigbee sticks had the assist, with its state for each
	// device. Default: after a restart their programs have to reset them.
	OnHandovers func(map[string][]byte)
	// OnDevices is called with all devices of this node, sorted by name: at the start
	// of Run, and after each change. Calls do not overlap. Default: nothing.
	OnDevices func([]registry.Device)
	// OnStandby is called when the result of Publisher.Standby may have changed. It must not block. Default: nothing.
	OnStandby func()
	// Report is called with each takeover, gap and replug of a device. It must not block. Default: nothing.
	Report func(incident.Incident)
	// Histories stores what devices with profile.Rule.KeepHistory have sent. It needs Names and OnNames.
	// Default: a restart forgets it.
	Histories HistoryFiles
	// NameOf returns a member's name, for texts that people read. Default: the short NodeID.
	NameOf func(identity.NodeID) string
	// Hold is how long a session is kept without a stream, if neither rule nor profile says it.
	// Default 15 s.
	Hold time.Duration
	// Window is how many bytes each direction of a session keeps. Default
	// session.DefaultWindow.
	Window int
	// AfterCrash says that the last process has ended without a clean stop, or with Publisher.LeavesAnswers. Modbus
	// buses and servers then wait for the answers that it may have left behind.
	AfterCrash bool
	// Slept returns how long this host has been suspended so far, which Go's monotonic clock does not count.
	// Waiting commands age by it. Default: measured on Linux, and 0 on other systems.
	Slept func() time.Duration
	// Logger. Default: discard.
	Logger *slog.Logger
}

func (c Config) withDefaults(system *discovery) Config {
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Slept == nil {
		c.Slept = standstill.SleepClock()
	}
	c.NodeName = cmp.Or(c.NodeName, "node")
	if c.OwnAddresses == nil {
		c.OwnAddresses = func() []string { return nil }
	}
	if c.WhyNoDial == nil {
		c.WhyNoDial = func(context.Context) problem.Problem { return problem.Problem{} }
	}
	c.Ports = c.Ports.withDefaults(c.Logger, c.OwnAddresses, system)
	c.OnlyAsked = c.OnlyAsked && c.Ports.WhyUsersUnseen() != ""
	if c.OnRestrictions == nil {
		c.OnRestrictions = func([]Restriction) {}
	}
	if c.OnTTYRules == nil {
		c.OnTTYRules = func(TTYRules) {}
	}
	if c.OnNames == nil {
		c.OnNames = func([]Named) {}
	}
	if c.OnChoices == nil {
		c.OnChoices = func([]profile.Choice) {}
	}
	if c.OnDevices == nil {
		c.OnDevices = func([]registry.Device) {}
	}
	if c.OnStandby == nil {
		c.OnStandby = func() {}
	}
	if c.Report == nil {
		c.Report = func(incident.Incident) {}
	}
	if c.NameOf == nil {
		c.NameOf = identity.NodeID.Short
	}
	if c.Hold <= 0 {
		c.Hold = session.DefaultHold
	}
	if c.Window <= 0 {
		c.Window = session.DefaultWindow
	}
	return c
}
