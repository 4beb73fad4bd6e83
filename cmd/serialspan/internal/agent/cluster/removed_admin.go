package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// deleteEntry is the usual advice for a configuration entry that refers to a removed host.
const deleteEntry = "delete this entry"

// adminEntryAdvice returns the advice for the alias of a removed host, and for its entry in cluster.admins. A
// host honours an admin's removals only while cluster.admins lists that admin, so they must be repeated first.
func (c *Cluster) adminEntryAdvice(removed identity.NodeID) string {
	admins := c.settings.Admins()
	if !slices.Contains(admins, removed) {
		return deleteEntry
	}

	self := c.Mesh.Self()
	remaining := slices.DeleteFunc(slices.Clone(admins), c.Mesh.IsRemoved)
	lapsing := lapsingRemovals(c.Mesh.Removals(), removed, self, remaining)
	if len(lapsing) == 0 {
		return deleteEntry
	}

	where := self
	if len(remaining) > 0 && !slices.Contains(remaining, self) {
		where = remaining[0]
	}

	var names, commands []string
	for _, r := range lapsing[:min(len(lapsing), maxShown)] {
		names = append(names, nameOr(r.Name, r.ID))
		commands = append(commands, "serialspan nodes remove "+r.ID.String())
	}
	hosts := strings.Join(names, ", ")
	if more := len(lapsing) - maxShown; more > 0 {
		hosts += fmt.Sprintf(" and %d more, which status lists next", more)
	}
	return fmt.Sprintf("deleting this entry undoes that admin's removal of %s, so first repeat each intended removal on %s: %s",
		hosts, c.NameOf(where), strings.Join(commands, " and "))
}

// lapsingRemovals returns the removals of other hosts that admin has signed, and that neither this host nor a
// remaining admin has repeated.
func lapsingRemovals(all []mesh.Removal, admin, self identity.NodeID, remaining []identity.NodeID) (lapsing []mesh.Removal) {
	isRepeated := map[identity.NodeID]bool{}
	for _, r := range all {
		if r.By == self || slices.Contains(remaining, r.By) {
			isRepeated[r.ID] = true
		}
	}

	for _, r := range all {
		if r.By == admin && r.ID != self && !isRepeated[r.ID] {
			lapsing = append(lapsing, r)
		}
	}
	return lapsing
}
