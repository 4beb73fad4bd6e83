package consumer

import (
	"errors"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// Accept implements control.Consumer.
func (c *Consumer) Accept(query string) (client.Resolution, error) {
	defer c.cluster.Changes.Notify()
	self := c.mesh.Self()
	result, lookupErr := c.Resolver.Accept(query)

	// The status advises a plain name for this host's own devices. That name may lead to a different host or to none,
	// as on a standby host. A query with "@" or labels selects an own device only by resolving to it.
	ownName := strings.TrimSpace(query)
	if lookupErr == nil && result.Device.Owner == self {
		ownName = result.Device.Device.Name
	}
	own, err := c.owner.AcceptProtection(ownName)

	switch {
	case err != nil:
		return client.Resolution{}, control.APIError(err)
	case lookupErr != nil && own.IsZero():
		return client.Resolution{}, acceptError(query, lookupErr)
	case lookupErr != nil:
		result.Device = c.cluster.Entry(self, ownName)
	}
	if !own.IsZero() {
		result.Accepted = append(result.Accepted, own)
	}
	return client.Resolution{Query: query, Device: device(result.Device), Notes: acceptNotes(result)}, nil
}

// acceptNotes repeats the texts of the problems, so that accept and the status give the same advice.
func acceptNotes(result resolver.Acceptance) (notes []string) {
	for _, p := range result.Accepted {
		notes = append(notes, "accepted for "+p.String())
	}
	for _, p := range result.Found {
		notes = append(notes, "not accepted for "+p.String())
	}
	return notes
}

// acceptError converts an error of resolver.Resolver.Accept for the control API.
func acceptError(query string, err error) error {
	ambiguous, ok := errors.AsType[*registry.AmbiguousError](err)
	if !ok {
		return control.APIError(err)
	}

	next := "choose one with NAME@NODE"
	online := slices.DeleteFunc(slices.Clone(ambiguous.Candidates), func(place string) bool { return slices.Contains(ambiguous.Offline, place) })
	if len(online) == 1 {
		next = "only if you reinstalled its host, or moved the stick: serialspan accept " + naming.ShellWord(online[0])
	}
	return client.Errorf(client.Ambiguous, next, "accept %q: %v", query, ambiguous)
}
