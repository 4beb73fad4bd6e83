package resolver

import (
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// protectionFile stores the protection of each name in openedFile. The file is separate because versions up
// to 0.8.0 would drop it when they write openedFile.
const protectionFile = "opened-protection.json"

// expectedProtection is the protection that a query had before its device changed hands.
type expectedProtection struct {
	Node       string              `json:"node"` // the owner's name, for display
	NodeID     identity.NodeID     `json:"node_id"`
	Protection registry.Protection `json:"protection"`
	// IsOwnerBehind says that the owner has gone back to an earlier revision. Its later revisions then prove nothing.
	IsOwnerBehind bool `json:"owner_behind,omitempty"`
}

// lossesIn returns what a device lacks of the expected protection. An owner that still has its record of the
// name reports a loss itself, and only that owner knows whether the user has asked for it.
func (e expectedProtection) lossesIn(now registry.Status) []registry.Loss {
	isLater := now.Device.Protection.Revision > e.Protection.Revision && !e.IsOwnerBehind
	if e.hasRecordOf(now) && isLater {
		return nil
	}
	return now.Device.Protection.LossesSince(e.Protection)
}

func (e expectedProtection) hasRecordOf(now registry.Status) bool {
	return now.Owner == e.NodeID && now.Device.Protection.Record == e.Protection.Record
}

// protectedDevice returns the device that an opened query leads to now. ok is false if there is none, or if
// its protection is unknown.
func (r *Resolver) protectedDevice(query string, opened openedStick) (now registry.Status, ok bool) {
	named := r.config.Registry.Named(opened.Device) // this runs for each change in the registry, and Resolve can be slow
	switch {
	case len(named) == 0:
		return now, false
	case len(named) == 1 && named[0].Owner == opened.NodeID:
		now = named[0]
	default:
		now, _ = r.config.Registry.Resolve(r.withNodeID(query), new(opened.opened()))
	}
	return now, now.Device.Protection.IsKnown() && now.Device.State != registry.StateAway
}

// FollowProtection stores the protection of the names that this host has opened, except where it has become
// weaker. Call it after the registry has changed.
func (r *Resolver) FollowProtection() { r.followProtection(r.opened.Get(), nil) }

// followProtection is FollowProtection for some queries. For those in accepted, it also stores a weaker protection.
func (r *Resolver) followProtection(queries map[string]openedStick, accepted []string) {
	r.protections.Set(func(all map[string]expectedProtection) (map[string]expectedProtection, bool) {
		changes := map[string]expectedProtection{}
		for query, opened := range queries {
			now, ok := r.protectedDevice(query, opened)
			was := all[query]
			isUnchanged := was.NodeID == now.Owner && was.Protection == now.Device.Protection
			switch {
			case !ok, isUnchanged && !was.IsOwnerBehind:
			case len(was.lossesIn(now)) == 0 || slices.Contains(accepted, query):
				changes[query] = expectedProtection{Node: r.config.Cluster.NameOf(now.Owner), NodeID: now.Owner, Protection: now.Device.Protection}
			case was.hasRecordOf(now) && !was.IsOwnerBehind:
				was.IsOwnerBehind = true
				changes[query] = was
			}
		}
		if len(changes) == 0 {
			return all, false
		}

		next := map[string]expectedProtection{}
		for query := range r.opened.Get() { // drops the queries that openedFile no longer has
			if was, ok := all[query]; ok {
				next[query] = was
			}
		}
		maps.Copy(next, changes)
		return next, true
	})
}

// weakening describes a query whose device is less protected than expected.
type weakening struct {
	query  string
	was    expectedProtection
	now    registry.Status
	losses []registry.Loss
}

func (w weakening) isOf(device registry.Status) bool {
	return w.now.Owner == device.Owner && w.now.Device.Name == device.Device.Name
}

// restoreAdvice says what to do on the device's host. This host cannot tell whether the device has a rule there.
func (w weakening) restoreAdvice() string {
	d := w.now.Device
	var steps []string
	if slices.ContainsFunc(w.losses, func(l registry.Loss) bool { return l.Key == "allow" }) { // no command sets it
		match := "match: " + profile.MatchOf(profile.Candidate{Path: d.Hardware.Path, Hardware: d.Hardware}, !d.HasUniqueSerial()).YAML()
		if profile.IsGateway(d.Hardware.Path) {
			match = "connect: " + strconv.Quote(d.Hardware.Path)
		}
		steps = append(steps, "set allow in a rule (if the device has none, add one with "+match+")")
	}

	if command := publish.RestoreAdvice(d.Name, w.was.Protection, d.Protection); command != "" {
		steps = append(steps, command)
	}
	return strings.Join(steps, " and ")
}

// weakenings returns the weakenings in the order of their queries.
func (r *Resolver) weakenings() (all []weakening) {
	expected := r.protections.Get()
	for query, opened := range r.opened.Get() {
		now, ok := r.protectedDevice(query, opened)
		if losses := expected[query].lossesIn(now); ok && len(losses) > 0 {
			all = append(all, weakening{query, expected[query], now, losses})
		}
	}
	slices.SortFunc(all, func(a, b weakening) int { return strings.Compare(a.query, b.query) })
	return all
}

// weakenedQueries returns the queries for which a device is reported as weakened.
func (r *Resolver) weakenedQueries(device registry.Status) (queries []string) {
	for _, w := range r.weakenings() {
		if w.isOf(device) {
			queries = append(queries, w.query)
		}
	}
	return queries
}

// weakenedProblems returns one problem for each weakened device.
func (r *Resolver) weakenedProblems() (all []problem.Problem) {
	weakenings := r.weakenings()
	for i, w := range weakenings {
		if !slices.ContainsFunc(weakenings[:i], func(earlier weakening) bool { return earlier.isOf(w.now) }) {
			all = append(all, r.weakenedProblem(w))
		}
	}
	return all
}

// lossProblem says what a device has lost, and how to restore it.
func (r *Resolver) lossProblem(w weakening) problem.Problem {
	host := r.config.Cluster.NameOf(w.now.Owner)
	cause := "its protection on " + host + " is weaker than it was on " + w.was.Node
	if w.now.Owner == w.was.NodeID {
		cause = "its protection has become weaker since " + host + " lost its state or was restored from a backup"
	}

	return problem.Problem{
		Code: problem.DeviceWeakened, Object: "device " + w.now.Device.Name + "@" + host,
		Cause: cause + ": " + publish.LossText(w.losses),
		Next:  "to restore it on " + host + ", " + w.restoreAdvice(),
	}
}

// weakenedProblem is like lossProblem, and also offers to accept the loss.
func (r *Resolver) weakenedProblem(w weakening) problem.Problem {
	name := w.now.Device.Name
	query := name
	if len(r.config.Registry.Named(name)) > 1 {
		query += "@" + w.now.Owner.String()
	}

	p := r.lossProblem(w)
	p.Next += ", or to keep the new settings, run `serialspan accept " + naming.ShellWord(query) + "` here"
	p.Actions = []problem.Action{control.AcceptAction(name, w.now.Owner)}
	return p
}
