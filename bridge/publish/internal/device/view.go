package device

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/gateway"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// View returns the device's entry for the registry.
func (d *Device) View() registry.Device {
	port := d.slot.Current()
	spec := d.spec()
	why, unused := d.portManager.status()
	v := registry.Device{
		Name: d.name, Kind: spec.Kind, Profile: spec.Profile.Name, Hardware: hardwareOf(spec.Candidate),
		Labels: maps.Clone(spec.Labels), Line: d.settings.inForce().String(), RuleLine: spec.ruleLine().String(),
		Product: cmp.Or(spec.Candidate.Product, spec.Adapter.Product), Capabilities: d.modem.capabilities(), IsDeclared: spec.Rule.IsDeclared,
	}
	c := spec.Candidate
	v.USB = registry.USB{Maker: c.Manufacturer, Release: c.Release, Class: c.Class, Port: c.PortNumber}
	if spec.Rule.Hold > session.ClaimHold {
		v.LongHold = uint32(spec.Rule.Hold / time.Second)
	}

	held := ""
	writers, readers := splitByAccess(slices.DeleteFunc(slices.Clone(d.leases.all()), isLingering))
	if len(writers) > 0 {
		held = registry.DetailHeld
	}
	switch {
	case spec.Candidate.Skip != "":
		v.State, v.Detail = registry.StateFault, "skipped: "+spec.Candidate.Skip
	case !spec.Present:
		v.State, v.Detail = registry.StateAway, registry.DetailUnplugged+held
	case port == nil && why.away:
		v.State, v.Detail = registry.StateAway, why.text+held
	case keptFor(port) > 0:
		v.State, v.Detail = registry.StateAway, gateway.ErrSilent.Cause+held
	case port == nil && why.busy: // a local program has the port, so User stays empty
		v.State, v.Detail = registry.StateInUse, why.text
		// Every member can read Detail, so hide the program's name. An allowed host learns the name when it tries
		// to open the device.
		if spec.Rule.IsRestricted() {
			v.Detail = "in use by another program on its host"
		}
	case port == nil && why.text != "":
		v.State, v.Detail = registry.StateFault, why.text
	case len(writers) > 0:
		v.State, v.User = registry.StateInUse, writers[0].peer
		if len(writers) > 1 {
			v.Detail = fmt.Sprint(registry.DetailShared, len(writers))
		}
	}

	isOpen := port != nil || (spec.isGateway() && !unused)
	isUsable := v.State == registry.StateAvailable || v.State == registry.StateInUse
	if isOpen && !isStalled(port) && isUsable {
		v.Silent = d.silence.whySilent()
	}

	if d.settings.pause.linesWaiting.Load() > 0 && v.Detail == "" {
		v.Detail = registry.DetailLineWaits
	}
	if len(readers) > 0 && v.Detail == "" {
		v.Detail = fmt.Sprintf("monitored by %d", len(readers))
	}

	note := "" // warns of line settings that may not be in force
	if c, ok := port.(settingsReporter); ok && c.IsUnconfirmed() {
		note = "the gateway has not confirmed its line settings"
	} else if spec.isRawGateway() {
		v.Line = ""
		if set := d.settings.kept().line; len(writers)+len(readers) > 0 && !set.IsZero() {
			note = fmt.Sprintf("the gateway keeps its own line settings, so %v is not applied", set)
		}
	}
	v.Detail = cmp.Or(v.Detail, note)
	return v
}

// hardwareOf returns the hardware key that the registry shows for c.
func hardwareOf(c profile.Candidate) registry.Hardware {
	if c.Hardware == (registry.Hardware{}) {
		return registry.Hardware{Path: c.Path}
	}
	return c.Hardware
}

// SessionStatus describes one session on one of this host's devices.
type SessionStatus struct {
	ID     session.ID
	Device string
	Peer   identity.NodeID
	Kind   string        // "pty", "tcp", "console"
	User   string        // user on the consumer's host, for display; empty for that host's agent
	Age    time.Duration // time since the session began
	// Connected is false while the session is held without a stream.
	Connected      bool
	Line           line.Settings // line settings in force
	Modem          string        // the device's modem lines that are on; empty if unknown
	Sent, Received uint64        // bytes to and from the consumer
	Resumed        int           // how many times the session was resumed
	Gaps           int           // number of gaps, in both directions
	Lost           uint64        // upper bound on the bytes lost in these gaps
	RoundTrip      time.Duration // round-trip time to the consumer; 0 if not measured yet
	ReadOnly       bool
}

// Sessions returns the sessions on the device, oldest first.
func (d *Device) Sessions() []SessionStatus {
	leases := d.leases.all()
	settings := d.settings.inForce()
	modem := ""
	if on, known := d.modem.state(); known {
		modem = on.String()
	}
	all := make([]SessionStatus, 0, len(leases))
	for _, l := range leases {
		stats, connected := l.link.View()
		losses := l.losses()
		all = append(all, SessionStatus{
			ID: l.link.ID, Device: d.name, Peer: l.peer, Kind: l.kind, User: l.user, Age: time.Since(l.began),
			Connected: connected, Line: settings, Modem: modem, Sent: stats.Sent, Received: stats.Received,
			Resumed: stats.Resumed, Gaps: losses.Gaps, Lost: losses.Lost,
			RoundTrip: stats.RoundTrip, ReadOnly: l.readOnly,
		})
	}
	return all
}

// Totals counts a device's traffic and losses since it was published.
type Totals struct {
	FromDevice, ToDevice uint64 // bytes read from its port and written to it
	Gaps                 int    // number of gaps in all sessions
	Lost                 uint64 // upper bound on the bytes lost in these gaps
}

func (t *Totals) addLosses(more Totals) {
	t.Gaps += more.Gaps
	t.Lost += more.Lost
}

// Totals returns the device's traffic and losses so far.
func (d *Device) Totals() Totals {
	t := d.leases.losses()
	t.FromDevice, t.ToDevice = d.fromPort.Load(), d.toPort.Load()
	return t
}

// Units returns the counts of each Modbus unit that has had a request, sorted by unit address.
func (d *Device) Units() []UnitTotals { return d.bus.totals() }

// SlowLinkProblem returns a problem, without an object, if the link to a consumer is too slow for the traffic.
// Otherwise it returns the zero value.
func (d *Device) SlowLinkProblem() problem.Problem {
	for _, l := range d.leases.all() {
		stats, _ := l.link.View()
		if stats.ThinOut != (session.Shortfall{}) || stats.ThinIn != (session.Shortfall{}) {
			return session.ThinProblem(d.config.NameOf(l.peer), stats.ThinOut, stats.ThinIn)
		}
	}
	return problem.Problem{}
}

// GatewayProblem returns a problem, without an object, if the gateway is unavailable, is in the wrong Modbus mode,
// keeps disconnecting or does not apply settings. Otherwise it returns the zero value.
func (d *Device) GatewayProblem() problem.Problem {
	p := d.portManager.gatewayProblem()
	if mode := d.bus.modeProblem(); !mode.IsZero() && p.Code != problem.GatewayAway && p.Code != problem.GatewayKept {
		return mode
	}
	if p.Code == problem.GatewayUnsteady && d.bus.survivesCloses() {
		return problem.Problem{}
	}
	return p
}

// SilenceNotes returns two messages about the rule's WhenSilent. never explains why the key has no effect. current
// explains why the device is not being replugged right now. Either may be empty.
func (d *Device) SilenceNotes() (never, current string) {
	return d.silence.notes(d.spec())
}
