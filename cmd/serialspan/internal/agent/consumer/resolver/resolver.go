// Package resolver finds the device that a query refers to on this host. For each name that this host
// has opened, it remembers the stick and its owner, as ssh remembers a host key. If both change, the
// name cannot be opened until Accept is called. Package registry implements these rules, and this
// package stores their state. It also remembers each name's protection, and reports when a different owner
// provides less. Holds remembers each name's hold time.
//
// Its only goroutine is that of a timer, which calls Config.ReportWaiting.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// openedFile stores the names that this host has opened, each with its stick and owner.
const openedFile = "opened.json"

// openedStick is the stick that a name referred to when this host last opened it.
type openedStick struct {
	Node     string            `json:"node"` // the owner's name, for display
	NodeID   identity.NodeID   `json:"node_id"`
	Device   string            `json:"device"` // the device's name on the owner
	Hardware registry.Hardware `json:"hardware"`
	Trusts   *registry.Nodes   `json:"standby,omitempty"` // as in registry.Opened
}

func (s openedStick) opened() registry.Opened {
	return registry.Opened{Owner: s.NodeID, Name: s.Device, Hardware: s.Hardware, Trusts: s.Trusts}
}

// Cluster is the part of cluster.Cluster that a Resolver uses.
type Cluster interface {
	IsStarting() bool
	NameOf(identity.NodeID) string
	Answers(context.Context, identity.NodeID) bool
}

// Config holds the arguments of Open. All are required.
type Config struct {
	Dir      string             // the state directory
	Cluster  Cluster            // provides the members
	Registry *registry.Registry // provides the devices
	Logger   *slog.Logger       // receives warnings

	// NodeID returns the NodeID that cluster.nodes assigns to a name.
	NodeID func(alias string) (id string, ok bool)
	// SilentFor returns how long a host has not been responding, or 0 if it has not failed to respond
	// recently.
	SilentFor func(identity.NodeID) time.Duration
	// ReportWaiting notifies the hosts of a gateway with standby that a consumer is waiting for it. It
	// must not block.
	ReportWaiting func(name string)
	// Refuses reports whether this host has a cached refusal from a metered host.
	Refuses func(identity.NodeID) bool
	// HasSession reports whether a consumer on this host has a session that it opened with this query.
	HasSession func(query string) bool
	// MayPing reports whether a lookup may use network traffic to check that a host is online.
	MayPing func(ctx context.Context, node identity.NodeID) bool
}

// Resolver finds devices by queries. It is safe for concurrent use.
type Resolver struct {
	Holds *Holds

	config Config
	opened *state.File[map[string]openedStick] // by query

	protections *state.File[map[string]expectedProtection] // by query
}

// Open reads the names that this host has opened.
func Open(config Config) *Resolver {
	opened := state.Open[map[string]openedStick](config.Dir, openedFile, "this host may open a different stick under a known name", config.Logger)
	protections := state.Open[map[string]expectedProtection](config.Dir, protectionFile, "a name may lose its protection unnoticed", config.Logger)

	r := &Resolver{config: config, opened: opened, protections: protections}
	r.Holds = openHolds(config.Dir, r.isOwnerHeard, config.Logger)
	return r
}

// isOwnerHeard reports whether the host at which a query was last opened is online, and all its devices are known.
func (r *Resolver) isOwnerHeard(query string) bool {
	opened := r.known(query)
	return opened != nil && r.config.Registry.IsHeard(opened.Owner)
}

// known returns the stick that this host last opened with a query, or nil if it has never opened that
// query.
func (r *Resolver) known(query string) *registry.Opened {
	stick, ok := r.opened.Get()[strings.TrimSpace(query)]
	if !ok {
		return nil
	}
	return new(stick.opened())
}

// The limits of openedFile. They are needed because a local user can spell a query in any number of
// ways.
const (
	maxOpened = 4000 // leaves room for a hub that opens several devices at each of 1,000 sites
	maxQuery  = 1000 // bytes
)

// Remember records which stick a query resolved to. For a query with a NodeID, the record is used only
// to detect a rename.
func (r *Resolver) Remember(query string, target use.Target) {
	query = strings.TrimSpace(query)
	now := openedStick{Node: r.config.Cluster.NameOf(target.Owner), NodeID: target.Owner, Device: target.Device, Hardware: target.Stick}
	now.Trusts = r.config.Registry.Trusts(now.opened())
	r.opened.Set(func(all map[string]openedStick) (map[string]openedStick, bool) {
		before, ok := all[query]
		isUnchanged := before.NodeID == now.NodeID && before.Device == now.Device && before.Hardware == now.Hardware
		if ok && isUnchanged {
			return all, false
		}
		if !ok && (len(all) >= maxOpened || len(query) > maxQuery) {
			r.config.Logger.Warn(
				"this name may mean another stick later, since too many names are remembered; stop the agent and remove unused names from "+openedFile,
				"device", query[:min(len(query), maxQuery)])
			return all, false
		}
		next := map[string]openedStick{}
		maps.Copy(next, all)
		next[query] = now
		return next, true
	})

	if stored, ok := r.opened.Get()[query]; ok {
		r.followProtection(map[string]openedStick{query: stored}, nil)
	}
}

// withNodeID replaces NODE in NAME@NODE with its NodeID, if cluster.nodes defines that name. Such a
// name can be trusted, whereas any member can claim any host name.
func (r *Resolver) withNodeID(query string) string {
	name, node, _ := strings.Cut(query, "@")
	if id, ok := r.config.NodeID(strings.TrimSpace(node)); ok {
		return name + "@" + id
	}
	return query
}

// Target finds the device and its owner for a session. Gossip may be out of date, or forged. So Target
// pings a host directly if gossip reports it dead, or if another host claims to have its stick. If a
// host does not respond but gossip reports it alive, Target does not switch to the other host, because
// the outage may last only a few seconds.
func (r *Resolver) Target(ctx context.Context, query string) (use.Target, error) {
	return findAndExplain(r, query, func() (use.Target, error) { return r.target(ctx, query) })
}

func (r *Resolver) target(ctx context.Context, query string) (use.Target, error) {
	places, err := r.config.Registry.Find(r.withNodeID(query), r.known(query))
	if standby := standbyIn(places, err); standby != nil {
		return r.gatewayTarget(ctx, query, standby.Name)
	}
	if err != nil {
		return use.Target{}, err
	}
	for _, place := range places {
		isCertain := len(places) == 1 && place.OwnerAlive
		if isCertain || (r.config.MayPing(ctx, place.Owner) && r.config.Cluster.Answers(ctx, place.Owner)) {
			return targetOf(place), nil
		}
		if place.OwnerAlive {
			break
		}
	}
	return use.Target{}, r.config.Registry.Offline(r.withNodeID(query), places[0])
}

// Unplugged returns the device that a query refers to, if the device is away and its owner is alive.
// The owner then still has the device's history.
func (r *Resolver) Unplugged(query string) (use.Target, bool) {
	_, err := r.config.Registry.Find(r.withNodeID(query), r.known(query))
	if away, ok := errors.AsType[*registry.AwayError](err); ok && away.Device.OwnerAlive {
		return targetOf(away.Device), true
	}
	return use.Target{}, false
}

func targetOf(s registry.Status) use.Target {
	settings, _ := line.Parse(s.Device.Line) // zero for a format of a newer version; the session then starts with the device's settings
	rule, _ := line.Parse(s.Device.RuleLine) // zero if it is empty
	return use.Target{
		Owner: s.Owner, Node: s.OwnerName, Device: s.Device.Name, Stick: s.Device.Hardware,
		Line: settings, RuleLine: rule, InUse: s.Device.State == registry.StateInUse, Kind: s.Device.Kind, Profile: s.Device.Profile,
		IsModbus: slices.Contains(s.Device.Capabilities, session.CapabilityModbus),
	}
}

// Resolve returns the device that a query refers to on this host. It contacts no other host. It returns
// the errors of registry.Registry.Resolve, a RenamedError or an EarlyError.
func (r *Resolver) Resolve(query string) (registry.Status, error) {
	return findAndExplain(r, query, func() (registry.Status, error) {
		return r.config.Registry.Resolve(r.withNodeID(query), r.known(query))
	})
}

// EvenIfAway takes the results of Resolve, and also returns a device that is unplugged or offline.
func EvenIfAway(status registry.Status, err error) (registry.Status, error) {
	if away, is := errors.AsType[*registry.AwayError](err); is && !away.Device.IsUnpublished() {
		return away.Device, nil
	}
	return status, err
}

// Acceptance is the result of Resolver.Accept.
type Acceptance struct {
	Device   registry.Status
	Accepted []problem.Problem // each problem.DeviceWeakened that Accept has ended
	Found    []problem.Problem // each that the device has now
}

// Accept binds a name to the stick that currently has it. NAME@NODE also accepts the stick for NAME.
// LABELS@NODEID accepts the stick for LABELS, but only if it is on that host.
//
// Accept also accepts the stick's weaker protection, if that is being reported. It is not reported while the
// stick itself awaits Accept, so the user then has to accept twice.
func (r *Resolver) Accept(query string) (Acceptance, error) {
	name, node, _ := strings.Cut(query, "@")
	owner, err := identity.ParseNodeID(node)
	if err != nil || !strings.Contains(name, "=") {
		name = query
	}

	status, err := r.config.Registry.Resolve(r.withNodeID(name), nil)
	if err == nil && name != query && status.Owner != owner {
		err = &registry.NotFoundError{Query: query}
	}
	if err != nil {
		return Acceptance{}, err
	}

	weakened, accepted := r.weakenedQueries(status), r.problemsOf(status, r.lossProblem)
	r.Remember(name, targetOf(status))
	if bare, _, at := strings.Cut(name, "@"); at {
		r.Remember(bare, targetOf(status))
	}
	r.acceptForOtherQueries(status)
	r.followProtection(r.opened.Get(), weakened)

	r.opened.Flush()
	r.protections.Flush()
	return Acceptance{Device: status, Accepted: accepted, Found: r.problemsOf(status, r.weakenedProblem)}, nil
}

// problemsOf returns the problems of a weakened device. Unlike weakenedProblems, it returns several if the
// queries that lead to the device have lost different settings.
func (r *Resolver) problemsOf(device registry.Status, describe func(weakening) problem.Problem) (all []problem.Problem) {
	var listed []weakening
	for _, w := range r.weakenings() {
		isListed := slices.ContainsFunc(listed, func(other weakening) bool { return slices.Equal(other.losses, w.losses) })
		if w.isOf(device) && !isListed {
			listed = append(listed, w)
			all = append(all, describe(w))
		}
	}
	return all
}

// acceptForOtherQueries also accepts a stick for other remembered queries. Such a query must match the
// stick, and must have previously resolved to a stick with the same name on a host that no longer
// responds.
func (r *Resolver) acceptForOtherQueries(accepted registry.Status) {
	as := &registry.Opened{Owner: accepted.Owner, Name: accepted.Device.Name, Hardware: accepted.Device.Hardware}
	for query, was := range r.opened.Get() {
		if was.Device != as.Name || was.NodeID == as.Owner {
			continue
		}
		now, err := r.config.Registry.Resolve(r.withNodeID(query), as)
		matches := err == nil && now.Owner == as.Owner && now.Device.Name == as.Name
		if matches && !r.config.Cluster.Answers(context.Background(), was.NodeID) {
			r.Remember(query, targetOf(accepted))
		}
	}
}

// Forget removes the remembered names that refer to sticks on a host.
func (r *Resolver) Forget(node identity.NodeID) {
	opened := maps.Clone(r.opened.Get())
	maps.DeleteFunc(opened, func(_ string, s openedStick) bool { return s.NodeID == node })
	_ = r.opened.Put(opened) // Put logs a failure

	protections := maps.Clone(r.protections.Get())
	maps.DeleteFunc(protections, func(_ string, e expectedProtection) bool { return e.NodeID == node })
	_ = r.protections.Put(protections)
}

// Problems returns the problems of the names that this host has opened.
func (r *Resolver) Problems() []problem.Problem {
	return append(r.limitProblems(), r.weakenedProblems()...)
}

// limitProblems returns a problem if no more names can be remembered.
func (r *Resolver) limitProblems() []problem.Problem {
	if len(r.opened.Get()) < maxOpened {
		return nil
	}
	return []problem.Problem{{
		Code:   problem.StateNamesFull,
		Object: openedFile,
		Cause:  fmt.Sprintf("it has %d names, which is the limit, so a swapped stick will go unnoticed for any new name", maxOpened),
		Next:   "stop the agent, and remove unused names from that file in " + r.config.Dir,
	}}
}

// Files returns the state files.
func (r *Resolver) Files() []state.AnyFile {
	return []state.AnyFile{r.opened, r.protections, r.Holds.file}
}

// EarlyError says that a query finds no device, but that the registry is still too incomplete to say
// why. It is not reported as a problem in the status, and it suggests no repair.
type EarlyError struct {
	Query  string
	IsUsed bool  // true if a session with the device is active; false if the agent has just started
	Err    error // the error that the incomplete registry has returned
}

// Error omits the text of Err.
func (e *EarlyError) Error() string {
	if e.IsUsed {
		return fmt.Sprintf("device %q: a session is active, but this agent has not heard from its host; %s", e.Query, e.Advice())
	}
	return fmt.Sprintf("device %q: the agent has just started, and has not heard from all members yet; %s", e.Query, e.Advice())
}

// Advice implements problem.Adviser.
func (e *EarlyError) Advice() string {
	if e.IsUsed {
		return "try again in a moment"
	}
	return "try again in a few seconds"
}

// Unwrap returns Err.
func (e *EarlyError) Unwrap() error { return e.Err }

// IsUndecided reports whether the agent is still starting. The client of a listener then waits instead
// of failing; see use.Options.FailFast.
func (e *EarlyError) IsUndecided() bool { return !e.IsUsed }

// IsEarly reports whether err is an EarlyError, or wraps one.
func IsEarly(err error) bool {
	_, is := errors.AsType[*EarlyError](err)
	return is
}

// findAndExplain calls find, and improves its error. It returns a RenamedError if the device was
// renamed, and an EarlyError if the registry is too incomplete for the error to be reliable.
func findAndExplain[T any](r *Resolver, query string, find func() (T, error)) (T, error) {
	isStarting := r.config.Cluster.IsStarting()
	found, err := find()
	err = r.withRename(strings.TrimSpace(query), err)
	if away, ok := errors.AsType[*registry.AwayError](err); ok && away.Moved != nil {
		away.MoveSteps = moveSteps(away.Device, *away.Moved)
	}

	switch {
	case isAbsent(err) && r.config.HasSession(query):
		err = &EarlyError{Query: query, IsUsed: true, Err: err}
	case err != nil && isStarting:
		err = &EarlyError{Query: query, Err: err}
	}
	return found, err
}

// Lacks reports whether a query currently finds no device. Unlike Resolve, it does not call
// Cluster.IsStarting.
func (r *Resolver) Lacks(query string) bool {
	_, err := r.config.Registry.Resolve(r.withNodeID(query), r.known(query))
	return err != nil
}

// Owners returns the owners of the devices in the registry, and of the devices that this host has
// opened. The result may contain duplicates.
func (r *Resolver) Owners() (all []identity.NodeID) {
	for _, stick := range r.opened.Get() {
		all = append(all, stick.NodeID)
	}
	for _, s := range r.config.Registry.Devices() {
		all = append(all, s.Owner)
	}
	return all
}
