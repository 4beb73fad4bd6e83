package use

import (
	"errors"
	"strings"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/reporter"
)

// Incident is something that has happened to a program or a device. The agent records it as an event.
type Incident = incident.Incident

// IncidentKind is the kind of an Incident.
type IncidentKind = incident.Kind

func newReporter(config *Config, o Options) *reporter.Reporter {
	name, _, _ := strings.Cut(o.Device, "@")
	return reporter.New(config.Report, o.Program, o.Kind, name)
}

// forReporter returns the part of t that incidents need.
func (t Target) forReporter() reporter.Target {
	return reporter.Target{
		Owner: t.Owner, Node: t.Node, Device: t.Device, RoundTrip: t.RoundTrip,
		IsGateway: profile.IsGateway(t.Stick.Path), NeedsSetup: t.needsSetup(),
	}
}

// Report adds the use's device and program to an incident, and passes it to Config.Report. It does not block, and
// the caller may hold any lock.
func (u *Use) Report(i Incident) { u.reporter.Add(i) }

// reportEnd reports why the use has ended. endedItself is true if no caller cancelled the use.
func (u *Use) reportEnd(err error, endedItself bool) {
	if u.IsSuspended() {
		return // the next process continues the use
	}
	if u.FailFast && u.Program == "" && !u.HadSession() {
		return // the user has already been shown the error
	}

	u.reporter.ReportEnd(reporter.End{
		Reason:           ReasonOf(err),
		IsHungUp:         isClose(err) || (endedItself && !errors.Is(err, ErrLocalClosed)),
		IsHoldExpired:    errors.Is(err, errHoldExpired),
		IsStickRestarted: errors.Is(err, ErrStickRestarted),
		IsShutdown:       errors.Is(err, ErrShutdown),
	})
}

// directionOf returns the direction of a gap between two sessions.
func directionOf(isBothWays bool) incident.Direction {
	if isBothWays {
		return incident.Both
	}
	return incident.FromDevice
}

// knownLoss returns the maximum number of lost bytes that a control reports, or 0 if the owner does not know.
func knownLoss(c session.Control) uint64 {
	if c.Unknown {
		return 0
	}
	return c.Lost
}
