// Package resolver finds the device that a query means on this machine. It remembers the stick and
// node of each name that the machine has opened, as ssh remembers a host key. If both change, the name
// waits for Accept. Package registry has the rules for that, and no memory.
//
// It starts no goroutine but that of a timer, which calls Config.Doubt.
package resolver

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// openedFile has the names that this machine opened, each with its stick and node.
const openedFile = "opened.json"

// openedStick is the stick that a name meant when this machine last opened it.
type openedStick struct {
	Node     string            `json:"node"` // for people
	NodeID   identity.NodeID   `json:"node_id"`
	Device   string            `json:"device"` // its name there
	Hardware registry.Hardware `json:"hardware"`
	Trusts   *registry.Nodes   `json:"standby,omitempty"` // as in registry.Opened
}

func (s openedStick) opened() registry.Opened {
	return registry.Opened{Owner: s.NodeID, Name: s.Device, Hardware: s.Hardware, Trusts: s.Trusts}
}

// Cluster is what a Resolver needs of cluster.Cluster.
type Cluster interface {
	IsStarting() bool
	NameOf(identity.NodeID) string
	Answers(context.Context, identity.NodeID) bool
}

// Config has the arguments of Open. All are required.
type Config struct {
	Dir      string             // the state directory
	Cluster  Cluster            // knows the members
	Registry *registry.Registry // has the devices
	Logger   *slog.Logger       // gets warnings

	NodeID        func(alias string) (id string, ok bool) // as cluster.nodes says
	SilentFor     func(identity.NodeID) time.Duration     // 0 unless a node did not answer lately
	ReportWaiting func(name string)                       // tells the hosts of a gateway with standby that a consumer waits; must not block
	Refuses       func(identity.NodeID) bool              // this machine repeats a refusal of that metered node
	HasSession    func(query string) bool                 // a consumer of this machine has a session by this query
	// MayPing reports whether a lookup may spend traffic to check that a node is online.
	MayPing func(ctx context.Context, node identity.NodeID) bool
}

// Resolver finds devices by queries. It is safe for concurrent use.
type Resolver struct {
	config Config
	opened *state.File[map[string]openedStick] // by query
}

// Open reads the names that this machine has opened.
func Open(config Config) *Resolver {
	opened := state.Open[map[string]openedStick](config.Dir, openedFile, "this host may open a different stick under a known name", config.Logger)
	return &Resolver{config: config, opened: opened}
}

// known returns the stick that this machine last opened by a query, nil if it never did.
func (r *Resolver) known(query string) *registry.Opened {
	stick, ok := r.opened.Get()[strings.TrimSpace(query)]
	if !ok {
		return nil
	}
	return new(stick.opened())
}

// How much a machine remembers at most. A local user can write a query in many ways.
const (
	maxOpened = 1000
	maxQuery  = 1000 // bytes
)

// Remember notes which stick a query meant. For a query with a NodeID, that serves only to notice a rename.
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
			r.config.Logger.Warn("this name may mean another stick later, since too many names are remembered; stop the agent and remove unused names from "+openedFile+"", "device", query[:min(len(query), maxQuery)])
			return all, false
		}
		next := map[string]openedStick{}
		maps.Copy(next, all)
		next[query] = now
		return next, true
	})
}

// withNodeID replaces NODE in NAME@NODE by its NodeID, if cluster.nodes has that name. Such a
// name is safe, while any member can call itself by any name.
func (r *Resolver) withNodeID(query string) string {
	name, node, _ := strings.Cut(query, "@")
	if id, ok := r.config.NodeID(strings.TrimSpace(node)); ok {
		return name + "@" + id
	}
	return query
}

// Target finds the device and its owner for a session. Gossip may be late, or a lie. So Target
// asks a node itself if gossip calls it dead, or if another node claims to have its stick. A
// node that doesn't answer, but that gossip calls alive, keeps its stick: it may be out of
// reach for some seconds only.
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

// Unplugged returns the device that a query means, if it is away and its node is alive. That node
// still has its history.
func (r *Resolver) Unplugged(query string) (use.Target, bool) {
	_, err := r.config.Registry.Find(r.withNodeID(query), r.known(query))
	if away, ok := errors.AsType[*registry.AwayError](err); ok && away.Device.OwnerAlive {
		return targetOf(away.Device), true
	}
	return use.Target{}, false
}

func targetOf(s registry.Status) use.Target {
	settings, _ := line.Parse(s.Device.Line) // zero if it is from a newer version; the session then starts with the device's
	rule, _ := line.Parse(s.Device.RuleLine) // zero if it is empty
	return use.Target{
		Owner: s.Owner, Node: s.OwnerName, Device: s.Device.Name, Stick: s.Device.Hardware,
		Line: settings, RuleLine: rule, InUse: s.Device.State == registry.StateInUse, Kind: s.Device.Kind, Profile: s.Device.Profile,
	}
}

// Resolve returns the device that a query means on this machine. It asks no node, and its errors
// are those of registry.Registry.Resolve, a RenamedError or an EarlyError.
func (r *Resolver) Resolve(query string) (registry.Status, error) {
	return findAndExplain(r, query, func() (registry.Status, error) {
		return r.config.Registry.Resolve(r.withNodeID(query), r.known(query))
	})
}

// Accept makes a name mean the stick that has it now. NAME@NODE accepts the stick for NAME too.
// LABELS@NODEID accepts it for LABELS, but only if it is on that node.
func (r *Resolver) Accept(query string) (registry.Status, error) {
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
		return registry.Status{}, err
	}
	r.Remember(name, targetOf(status))
	if bare, _, at := strings.Cut(name, "@"); at {
		r.Remember(bare, targetOf(status))
	}
	r.acceptForOtherQueries(status)
	r.opened.Flush()
	return status, nil
}

// acceptForOtherQueries accepts a stick for the other queries that wait for it: they fit the stick, and
// led to one of its name on a node that does not answer.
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

// Forget forgets the names that meant sticks of a node.
func (r *Resolver) Forget(node identity.NodeID) {
	opened := maps.Clone(r.opened.Get())
	maps.DeleteFunc(opened, func(_ string, s openedStick) bool { return s.NodeID == node })
	_ = r.opened.Put(opened) // Put logs a failure
}

// Problems reports that no more names can be remembered.
func (r *Resolver) Problems() []problem.Problem {
	if len(r.opened.Get()) < maxOpened {
		return nil
	}
	return []problem.Problem{problem.Newf(problem.StateNamesFull, openedFile, "it has %d names, which is the limit, so a swapped stick will go unnoticed for any new name; stop the agent, and remove unused names from that file in %s", maxOpened, r.config.Dir)}
}

// File returns the state file.
func (r *Resolver) File() state.AnyFile { return r.opened }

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
		return fmt.Sprintf("device %q: a session is active, but this agent has not heard from its host; try again in a moment", e.Query)
	}
	return fmt.Sprintf("device %q: the agent has just started, and has not heard from all members yet; try again in a few seconds", e.Query)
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

// findAndExplain returns what find returns. It names a rename, and makes an EarlyError of an error that cannot be trusted.
func findAndExplain[T any](r *Resolver, query string, find func() (T, error)) (T, error) {
	isStarting := r.config.Cluster.IsStarting()
	found, err := find()
	err = r.withRename(strings.TrimSpace(query), err)
	away, isAway := errors.AsType[*registry.AwayError](err)
	isAbsent := errors.Is(err, registry.ErrNotFound) || (isAway && !away.Device.OwnerAlive)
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
