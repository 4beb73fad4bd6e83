package resolver

import (
	"errors"
	"fmt"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// EarlyError says that a query finds no device, but that the registry is not complete enough to tell
// why. It is no problem for the status, and it gives no advice.
type EarlyError struct {
	Query  string
	IsUsed bool  // a session with the device runs; false: the agent has just started
	Err    error // what the registry says so far
}

// Error leaves out the text of Err.
func (e *EarlyError) Error() string {
	if e.IsUsed {
		return fmt.Sprintf("device %q: a session with it runs, but this agent has no news of its host; try again in a moment", e.Query)
	}
	return fmt.Sprintf("device %q: the agent has just started, and has not heard all members yet; try again in a few seconds", e.Query)
}

// Unwrap returns Err.
func (e *EarlyError) Unwrap() error { return e.Err }

// IsUndecided makes the client of a listener wait during the start; see use.Options.FailFast.
func (e *EarlyError) IsUndecided() bool { return !e.IsUsed }

// IsEarly reports whether err is an EarlyError, or wraps one.
func IsEarly(err error) bool {
	_, is := errors.AsType[*EarlyError](err)
	return is
}

// judge returns what find returns. It makes an EarlyError of an error that cannot be trusted.
func judge[T any](r *Resolver, query string, find func() (T, error)) (T, error) {
	isStarting := r.config.Cluster.IsStarting()
	found, err := find()
	away, isAway := errors.AsType[*registry.AwayError](err)
	isAbsent := errors.Is(err, registry.ErrNotFound) || isAway && !away.Device.OwnerAlive
	switch {
	case isAbsent && r.config.HasSession(query):
		err = &EarlyError{Query: query, IsUsed: true, Err: err}
	case err != nil && isStarting:
		err = &EarlyError{Query: query, Err: err}
	}
	return found, err
}

// Lacks reports whether a query finds no device now. It does not call Cluster.IsStarting.
func (r *Resolver) Lacks(query string) bool {
	_, err := r.config.Registry.Resolve(r.withNodeID(query), r.known(query))
	return err != nil
}

// Owners returns the nodes of the devices in the registry, and of those that this machine has opened.
// A node may be in it several times.
func (r *Resolver) Owners() (all []identity.NodeID) {
	for _, stick := range r.opened.Get() {
		all = append(all, stick.NodeID)
	}
	for _, s := range r.config.Registry.Devices() {
		all = append(all, s.Owner)
	}
	return all
}
