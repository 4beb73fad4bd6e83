package resolver

import (
	"errors"
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// RenamedError says that the stick that this host has opened with a query now has a different name.
type RenamedError struct {
	Query string // the query with the old name
	Node  string // the owner, for display
	Now   string // a query that finds the stick
	Err   error  // a registry.NotFoundError, or a registry.ChangedError if another host has the old name
}

// Error omits the text of Err, whose advice would not help to find the stick.
func (e *RenamedError) Error() string {
	return fmt.Sprintf("device %q on host %s was renamed to %q; %s", e.Query, e.Node, e.Now, e.Advice())
}

// Advice implements problem.Adviser.
func (e *RenamedError) Advice() string {
	text := "use the new name"
	if errors.Is(e.Err, registry.ErrChanged) {
		text += ", or accept the other stick that now has the old name: serialspan accept " + naming.ShellWord(e.Query)
	}
	return text
}

// Unwrap returns Err.
func (e *RenamedError) Unwrap() error { return e.Err }

// withRename returns a RenamedError if a rename is the cause of err, and otherwise err.
func (r *Resolver) withRename(query string, err error) error {
	if !errors.Is(err, registry.ErrNotFound) && !errors.Is(err, registry.ErrChanged) {
		return err
	}
	name, _, _ := strings.Cut(query, "@")
	opened := r.known(query)
	if opened == nil || opened.Name != name { // labels do not depend on the name
		return err
	}
	stick, ok := r.config.Registry.Renamed(*opened)
	if !ok {
		return err
	}
	now := stick.Device.Name + query[len(name):]
	if !r.resolvesTo(now, stick) {
		now = stick.Device.Name + "@" + stick.Owner.String()
	}
	return &RenamedError{Query: query, Node: r.config.Cluster.NameOf(stick.Owner), Now: now, Err: err}
}

// resolvesTo reports whether a query resolves to the stick on this host, even if the stick is away.
func (r *Resolver) resolvesTo(query string, stick registry.Status) bool {
	found, err := r.config.Registry.Resolve(r.withNodeID(query), r.known(query))
	if away, ok := errors.AsType[*registry.AwayError](err); ok {
		found = away.Device
	}
	return found.Owner == stick.Owner
}
