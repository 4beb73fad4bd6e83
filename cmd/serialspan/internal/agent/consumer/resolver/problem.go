package resolver

import (
	"errors"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Problem converts an error of Resolve or Target to a problem, whose Object is left empty. self is this
// host's ID.
func Problem(err error, self identity.NodeID) problem.Problem {
	p := problem.FromError(problem.DeviceUncertain, "", err).OrNext("see `serialspan devices`")
	if missing, ok := errors.AsType[*registry.NotFoundError](err); ok {
		p.Code = problem.DeviceNotFound
		p.Subject = problem.OfDevice(missing.Query)
	}
	if ambiguous, ok := errors.AsType[*registry.AmbiguousError](err); ok {
		p.Subject = problem.OfName(ambiguous.Query)
	}
	if changed, ok := errors.AsType[*registry.ChangedError](err); ok {
		p.Subject = problem.OfDevice(changed.Query)
		if !strings.Contains(changed.Query, "=") {
			p.Actions = acceptActions(changed.Devices)
		} else if len(changed.Devices) == 1 { // labels that match several sticks cannot be accepted
			p.Actions = []problem.Action{control.AcceptAction(changed.Query, changed.Devices[0].Owner)}
		}
	}

	switch away, isAway := errors.AsType[*registry.AwayError](err); {
	case !isAway:
	case away.Device.OwnerAlive:
		p.Code = AwayCode(away.Device.Device.Detail)
		p.Subject = Subject(away.Device.Owner, away.Device.Device.Name, self)
		p = p.HiddenBy(problem.OfNode(away.Device.Owner))
	case len(away.Online) > 0:
		p.Code = problem.NodeReplaced
		p.Subject = problem.OfNode(away.Device.Owner)
		if !registry.NamesNodeID(away.Query) {
			p.Actions = acceptActions(away.Online)
		}
	default:
		p.Code = problem.NodeOffline
		p.Subject = problem.OfNode(away.Device.Owner)
	}
	return p
}

func acceptActions(sticks []registry.Status) (all []problem.Action) {
	for _, s := range sticks {
		all = append(all, control.AcceptAction(s.Device.Name, s.Owner))
	}
	return all
}

// Subject returns the problem subject for a device, as seen from the host self.
func Subject(owner identity.NodeID, name string, self identity.NodeID) problem.Subject {
	if owner != self {
		name += "@" + owner.String()
	}
	return problem.OfDevice(name)
}

// AwayCode returns the problem code for a device that its owner reports as away. detail is
// registry.Device.Detail.
func AwayCode(detail string) problem.Code {
	if registry.IsUnplugged(detail) {
		return problem.DeviceUnplugged
	}
	return problem.DeviceUnusable
}
