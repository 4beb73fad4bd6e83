package cluster

import (
	"fmt"
	"log/slog"
	"slices"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// maxRefusedNotes is the maximum number of refused hosts in a status.
const maxRefusedNotes = 8

// RefusedHosts reports the hosts that this host does not admit.
type RefusedHosts struct {
	mesh     *mesh.Mesh
	settings *settings.Settings
	log      *slog.Logger
}

// notes describes the hosts that this host refuses. The operator may have no other way to see them.
func (r RefusedHosts) notes() (all []problem.Problem) {
	for _, h := range r.mesh.OutdatedHosts() { // first, because the allowlist has accepted them
		hasProblem := slices.ContainsFunc(r.mesh.Members(), func(m mesh.Member) bool { return m.ID == h.ID && m.Outdated })
		if !hasProblem {
			all = append(all, outdatedNote(h, r.settings.Admins()))
		}
	}
	for _, h := range r.mesh.Status().Unlisted {
		all = append(all, unlistedNote(h))
	}
	return all[:min(len(all), maxRefusedNotes)]
}

func outdatedNote(h mesh.OutdatedHost, admins []identity.NodeID) problem.Problem {
	next := `if it is yours, give it the secret that "serialspan secret show" prints here and restart its agent`
	if !slices.Contains(admins, h.ID) { // an admin has most likely been restored from a backup
		next += ", otherwise run: serialspan nodes remove " + h.ID.String()
	}
	return problem.Problem{
		Code: problem.NoteHostRefused, Object: "host " + nameOr(h.Name, h.ID), Next: next,
		Cause: fmt.Sprintf("it tries to join from %s, but is refused because its secret (key %d) is outdated", h.Where, h.Key),
	}
}

// unlistedNote identifies the host by its NodeID, because a copy of an image can claim the name of a real site.
// For the same reason, it does not suggest that name as an alias.
func unlistedNote(h mesh.UnlistedHost) problem.Problem {
	return problem.Problem{
		Code: problem.NoteHostRefused, Object: "host " + h.ID.String(),
		Cause: fmt.Sprintf("it tries to join from %s under the unverified name %q, but is not in cluster.allow", h.Where, h.Name),
		Next: fmt.Sprintf(`anybody with the cluster secret can claim that name, so check that "serialspan status" on your own host `+
			"shows the same NodeID, and only then add %s to cluster.allow here", h.ID),
	}
}

// hasDelistedMember reports whether a host that has been deleted from cluster.allow may still have sessions. A host
// that has never joined has none, and neither has a removed host, or an ephemeral one that has left.
func (r RefusedHosts) hasDelistedMember() bool {
	delisted := r.settings.Delisted()
	mayHaveSessions := func(m mesh.Member) bool { return slices.Contains(delisted, m.ID) && !m.Self && !r.mesh.IsRemoved(m.ID) }
	return len(delisted) > 0 && slices.ContainsFunc(r.mesh.Members(), mayHaveSessions)
}

// delistedProblems asks for a restart if a member has been deleted from cluster.allow.
func (r RefusedHosts) delistedProblems() []problem.Problem {
	if !r.hasDelistedMember() {
		return nil
	}
	config := r.settings.Current()
	return []problem.Problem{{Code: problem.ConfigRestart, Object: config.Place("cluster.allow"), Cause: "changed", Next: "restart the agent to apply it"}}
}

// LogDelisted writes the same request to the log. The agent calls it after each reload of the configuration.
func (r RefusedHosts) LogDelisted() {
	if r.hasDelistedMember() {
		r.log.Warn("configuration changed, restart the agent to apply cluster.allow", "path", r.settings.Current().File)
	}
}
