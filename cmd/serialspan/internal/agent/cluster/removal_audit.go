package cluster

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// maxAudited is how many members are asked concurrently.
	maxAudited = 16
	// auditTimeout is the timeout for asking one member, not counting round trips. It is longer than usual
	// because the member sends an admin its whole report.
	auditTimeout = 2 * RequestTimeout
	// reauditEvery is how often the members that ignore a removal are asked again. On a metered link, only
	// every meteredReaudits-th request is sent.
	reauditEvery    = time.Minute
	meteredReaudits = 60
)

// removalAudit finds the members that ignore this admin's removals, because their cluster.admins does not list
// this host. On such a member, a removed host remains a member.
//
// All members are asked at the first secret rotation after a removal. After that, the audit asks only the
// members that did not respond or that ignore the removal, whenever they are online.
//
// It is safe for concurrent use.
type removalAudit struct {
	cluster *Cluster
	file    *state.File[auditState]
}

// auditState is the content of removal-audit.json.
type auditState struct {
	// Audited are the removed hosts after whose removal the secret has been rotated.
	Audited []identity.NodeID `json:"audited,omitempty"`
	// Ignoring are the members that did not accept this host as an admin when they were last asked.
	Ignoring map[identity.NodeID]auditResult `json:"ignoring,omitempty"`
	// Unasked are the members that have not responded since the latest removal.
	Unasked []identity.NodeID `json:"unasked,omitempty"`
	// ExposedKey is the number of the latest key that a member may have given to a removed host, or 0 if there
	// is none.
	ExposedKey uint32 `json:"exposed_key,omitempty"`
}

// needsAsking reports whether a member still has to be asked.
func (s auditState) needsAsking(member identity.NodeID) bool {
	_, isIgnoring := s.Ignoring[member]
	return isIgnoring || slices.Contains(s.Unasked, member)
}

// auditResult describes a member that does not accept this host as an admin.
type auditResult struct {
	// Withholds says that the member nevertheless withholds new secrets from the hosts that this host has removed.
	// It is false only in a stored result about a member that ran 0.6.0 or older.
	Withholds bool `json:"withholds,omitempty"`
}

// ignoringMember is a member that has not applied some removals.
type ignoringMember struct {
	mesh.Member
	auditResult
	removals []mesh.Removal
}

func openRemovalAudit(c *Cluster) *removalAudit {
	const loss = "status does not name the members that ignore a removal until the next secret rotation"
	return &removalAudit{cluster: c, file: state.Open[auditState](c.Store.Dir(), "removal-audit.json", loss, c.log)}
}

// askBeforeRotation asks the members that may be ignoring a removal. It returns the removed hosts, which the
// caller passes to recordRotation.
func (a *removalAudit) askBeforeRotation(ctx context.Context) (removed []identity.NodeID) {
	c, before := a.cluster, a.file.Get()
	if !a.isAdmin() {
		return nil
	}
	hasNewRemoval := false
	for _, n := range c.RemovedNodes() {
		removed = append(removed, n.ID)
		hasNewRemoval = hasNewRemoval || !slices.Contains(before.Audited, n.ID)
	}
	if !hasNewRemoval && len(before.Ignoring) == 0 && len(before.Unasked) == 0 {
		return removed
	}
	c.AwaitStart(ctx) // during the start, few members are known to be online
	if hasNewRemoval {
		a.markAllUnasked()
	}
	a.ask(ctx, func(identity.NodeID) bool { return true })
	return removed
}

// markAllUnasked begins a new audit of all permanent members.
func (a *removalAudit) markAllUnasked() {
	var members []identity.NodeID
	for _, m := range a.cluster.Mesh.Members() {
		if !m.Self && !m.Ephemeral {
			members = append(members, m.ID)
		}
	}
	a.file.Set(func(s auditState) (auditState, bool) {
		changed := !slices.Equal(s.Unasked, members)
		s.Unasked = members
		return s, changed
	})
}

// recordRotation records that the secret has been rotated after the removal of these hosts. It waits for the disk.
func (a *removalAudit) recordRotation(removed []identity.NodeID) {
	a.file.Set(func(s auditState) (auditState, bool) {
		changed := len(removed) > 0 && !slices.Equal(s.Audited, removed)
		s.Audited = removed
		return s, changed
	})
	a.recordExposure()
	a.file.Flush()
}

func (a *removalAudit) isAdmin() bool {
	return slices.Contains(a.cluster.settings.Admins(), a.cluster.Mesh.Self())
}

// run repeats the audit until ctx is done. A member that was offline during the rotation is therefore checked
// when it returns, and a problem disappears once the member's configuration is fixed.
func (a *removalAudit) run(ctx context.Context) {
	for round := 1; chans.Sleep(ctx, reauditEvery); round++ {
		s := a.file.Get()
		hasPending := len(s.Ignoring) > 0 || len(s.Unasked) > 0
		if !hasPending || !a.isAdmin() {
			continue
		}
		includeMetered := round%meteredReaudits == 0
		a.ask(ctx, func(member identity.NodeID) bool { return includeMetered || !a.cluster.IsMetered(member) })
	}
}

// ask asks each online member that still needs asking and that mayAsk allows, and stores the results. It skips
// members that have signed every removal themselves. If a member does not respond, its stored result is
// unchanged.
func (a *removalAudit) ask(ctx context.Context, mayAsk func(identity.NodeID) bool) {
	before, removals := a.file.Get(), a.cluster.Mesh.Removals()
	var (
		mu      sync.Mutex
		results = map[identity.NodeID]*auditResult{}
		asking  errgroup.Group
	)
	asking.SetLimit(maxAudited)

	for _, m := range a.cluster.Mesh.Members() {
		isReachable := m.State == mesh.Alive && !m.Uncertain
		if !isReachable || !before.needsAsking(m.ID) || !mayAsk(m.ID) {
			continue
		}
		if len(unsignedBy(m.ID, removals)) == 0 {
			continue
		}

		asking.Go(func() error {
			result, err := a.askMember(ctx, m.ID)
			if err != nil {
				a.cluster.log.Debug("member not asked whether it honours removals", "node", m.ID.Short(), "err", err)
				return nil
			}

			mu.Lock()
			defer mu.Unlock()
			results[m.ID] = result
			return nil
		})
	}

	_ = asking.Wait() // the goroutines never return an error
	a.store(results)
}

// askMember asks a member whether it accepts this host as an admin. The result is nil if it does.
func (a *removalAudit) askMember(ctx context.Context, member identity.NodeID) (*auditResult, error) {
	ctx, cancel := a.cluster.WithTimeoutFor(ctx, member, auditTimeout)
	defer cancel()
	var response struct {
		Error client.Code `json:"error"`
	}
	err := a.cluster.Ask(ctx, member, InspectProtocol, struct{}{}, &response)
	switch {
	case err != nil:
		return nil, err
	case response.Error != client.Refused:
		return nil, nil
	}
	return &auditResult{Withholds: true}, nil
}

// store saves the results of ask, and drops the members that have been removed.
func (a *removalAudit) store(results map[identity.NodeID]*auditResult) {
	a.file.Set(func(s auditState) (auditState, bool) {
		ignoring := map[identity.NodeID]auditResult{}
		maps.Copy(ignoring, s.Ignoring)
		for id, result := range results {
			if result == nil {
				delete(ignoring, id)
			} else {
				ignoring[id] = *result
			}
		}
		maps.DeleteFunc(ignoring, func(id identity.NodeID, _ auditResult) bool { return a.cluster.Mesh.IsRemoved(id) })

		unasked := slices.DeleteFunc(slices.Clone(s.Unasked), func(id identity.NodeID) bool {
			_, hasResponded := results[id]
			return hasResponded || a.cluster.Mesh.IsRemoved(id)
		})

		changed := !maps.Equal(ignoring, s.Ignoring) || len(unasked) != len(s.Unasked)
		s.Ignoring = ignoring
		s.Unasked = unasked
		return s, changed
	})

	a.recordExposure()
	if len(results) > 0 {
		a.cluster.Changes.Notify()
	}
}

// ignoring returns the members that neither accept this admin nor have signed every removal themselves, sorted
// by name.
func (a *removalAudit) ignoring() (all []ignoringMember) {
	results := a.file.Get().Ignoring
	if len(results) == 0 || !a.isAdmin() {
		return nil
	}
	removals := a.cluster.Mesh.Removals()
	for _, m := range a.cluster.Mesh.Members() {
		result, isIgnoring := results[m.ID]
		if !isIgnoring || a.cluster.Mesh.IsRemoved(m.ID) {
			continue
		}
		if unsigned := unsignedBy(m.ID, removals); len(unsigned) > 0 {
			all = append(all, ignoringMember{m, result, unsigned})
		}
	}
	slices.SortStableFunc(all, func(x, y ignoringMember) int { return strings.Compare(x.Name, y.Name) })
	return all
}

// unsignedBy returns the removals that this host honours, except for the hosts that member has removed itself.
func unsignedBy(member identity.NodeID, removals []mesh.Removal) []mesh.Removal {
	signed := map[identity.NodeID]bool{}
	for _, r := range removals {
		signed[r.ID] = signed[r.ID] || r.By == member
	}
	return slices.DeleteFunc(slices.Clone(removals), func(r mesh.Removal) bool { return !r.Honoured || signed[r.ID] })
}

// mayLeak reports whether the member could pass a secret created by issuer to a removed host. A member withholds
// the secret only from hosts that the issuer has removed, not from hosts that a different admin has removed.
func (m ignoringMember) mayLeak(issuer identity.NodeID) bool {
	return !m.Withholds || len(unsignedBy(issuer, m.removals)) > 0
}

// check fails if a member could give this host's next secret to a removed host.
func (a *removalAudit) check() error {
	leaking := slices.DeleteFunc(a.ignoring(), func(m ignoringMember) bool { return m.Dormant || !m.mayLeak(a.cluster.Mesh.Self()) })
	var causes, steps []string
	for _, p := range a.describe(leaking) {
		causes = append(causes, p.Cause)
		steps = append(steps, p.Next)
	}
	if len(causes) == 0 {
		return nil
	}
	return client.Errorf(client.Refused, strings.Join(steps, ", and ")+", or rotate anyway with --force",
		"rotate cluster secret: a removed host could obtain the new secret, because %s", strings.Join(causes, ", and "))
}

// problems returns the audit's problems, for the status.
func (a *removalAudit) problems() []problem.Problem {
	all := a.describe(a.ignoring())
	exposed := a.file.Get().ExposedKey
	isCurrent := exposed == a.newestKey() || exposed == a.cluster.Mesh.Keys().Rotation.Supersedes
	if exposed == 0 || !isCurrent {
		return all
	}
	for i := range all {
		all[i].Next += "; then rotate the secret again, because a removed host may have obtained the current one"
	}
	if len(all) == 0 {
		all = append(all, problem.Problem{
			Code: problem.RemovalIncomplete, Object: "removed hosts",
			Cause: "a member ignored a removal, so a removed host may have obtained the current secret",
			Next:  "run: serialspan secret rotate",
		})
	}
	return all
}

// recordExposure records the newest key as exposed if a member may have given it to a removed host. Fixing that
// member does not take the key back, so the problem lasts until the next rotation.
func (a *removalAudit) recordExposure() {
	audited := a.file.Get().Audited
	hasRotatedSince := func(r mesh.Removal) bool { return slices.Contains(audited, r.ID) }
	mayHaveLeaked := slices.ContainsFunc(a.ignoring(), func(m ignoringMember) bool {
		return m.mayLeak(a.cluster.Mesh.Self()) && slices.ContainsFunc(m.removals, hasRotatedSince)
	})
	if !mayHaveLeaked {
		return
	}
	key := a.newestKey()
	a.file.Set(func(s auditState) (auditState, bool) {
		changed := s.ExposedKey != key
		s.ExposedKey = key
		return s, changed
	})
}

// newestKey returns the number of the key in use, or of the next key if a rotation is distributing one.
func (a *removalAudit) newestKey() uint32 {
	keys := a.cluster.Mesh.Keys()
	return max(keys.Number, keys.Next)
}

// describe returns the problem for the members that have refused this admin, if there are any.
func (a *removalAudit) describe(members []ignoringMember) []problem.Problem {
	if len(members) == 0 {
		return nil
	}

	var admins []string
	for _, id := range a.cluster.settings.Admins() {
		admins = append(admins, id.String())
	}
	hosts, removed := namesIn(members)
	return []problem.Problem{{
		Code: problem.RemovalIncomplete, Object: "removed hosts",
		Cause: fmt.Sprintf("the removal of %s is ignored on %s, where cluster.admins does not list this host", removed, hosts),
		Next: fmt.Sprintf(`add "admins: [%s]" under "cluster:" in the configuration on %s, or extend the existing list`,
			strings.Join(admins, ", "), hosts),
	}}
}

// namesIn returns two lists for a message: the names of all the members, and the names of the first few hosts
// whose removal they ignore.
func namesIn(members []ignoringMember) (hosts, removed string) {
	var hostNames, removedNames []string
	for _, m := range members {
		hostNames = append(hostNames, nameOr(m.Name, m.ID))
		for _, r := range m.removals {
			removedNames = append(removedNames, nameOr(r.Name, r.ID))
		}
	}
	slices.Sort(removedNames)
	removedNames = slices.Compact(removedNames)
	removed = strings.Join(removedNames[:min(len(removedNames), maxShown)], ", ")
	if more := len(removedNames) - maxShown; more > 0 {
		removed += fmt.Sprintf(" and %d more", more)
	}
	return strings.Join(hostNames, ", "), removed
}
