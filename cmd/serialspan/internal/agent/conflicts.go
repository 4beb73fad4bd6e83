package agent

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxListed bounds the sticks that a problem lists: a bad member can publish thousands.
const maxListed = 8

// isOnline reports whether the node of a device is alive, and has answered when it was last asked.
func (a *Agent) isOnline(s registry.Status) bool { return s.OwnerAlive && a.silent.Of(s.Owner) == 0 }

// conflictProblems lists the names that several sticks have.
func (a *Agent) conflictProblems() (all []string) {
	sticks := map[string][]registry.Status{}
	for _, s := range a.registry.Devices() {
		if s.Conflict {
			sticks[s.Device.Name] = append(sticks[s.Device.Name], s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sticks)) {
		all = append(all, a.conflictText(name, sticks[name]))
	}
	return all
}

func (a *Agent) conflictText(name string, sticks []registry.Status) string {
	text := fmt.Sprintf("device name %q: %d sticks have it, so machines that open it for the first time are refused", name, len(sticks))
	var online, offline []registry.Status
	nodes := map[string]int{} // by name
	for _, s := range sticks {
		if nodes[s.OwnerName]++; a.isOnline(s) {
			online = append(online, s)
		} else {
			offline = append(offline, s)
		}
	}
	var places, accepts, removes []string
	reinstalled := false
	for _, s := range slices.Concat(online, offline)[:min(len(sticks), maxListed)] {
		place := name + "@" + s.OwnerName
		var remarks []string
		if s.OwnerName == "" || nodes[s.OwnerName] > 1 {
			place = name + "@" + s.Owner.String()
			remarks = append(remarks, "node "+a.nameOf(s.Owner))
		}
		switch known := a.known(name); {
		case !a.isOnline(s):
			remarks, removes = append(remarks, "offline"), append(removes, "serialspan nodes remove "+s.Owner.String())
		case len(offline) == 0:
		case slices.ContainsFunc(offline, func(old registry.Status) bool { return old.OwnerName == s.OwnerName }):
			if reinstalled = true; known == nil || known.Owner != s.Owner {
				accepts = append(accepts, "serialspan accept "+naming.ShellWord(place))
			}
			fallthrough
		default:
			remarks = append(remarks, "online")
		}
		if len(remarks) > 0 {
			place += " (" + strings.Join(remarks, ", ") + ")"
		}
		places = append(places, place)
	}
	list, remove := strings.Join(places, ", "), strings.Join(removes, " and ")
	switch {
	case len(accepts) > 0:
		return fmt.Sprintf("%s: %s; only if you reinstalled it: %s, and then %s", text, list, strings.Join(accepts, " or "), remove)
	case reinstalled && remove != "":
		return fmt.Sprintf("%s: %s; only if you reinstalled it, forget the old node: %s", text, list, remove)
	}
	text += fmt.Sprintf("; open one of %s, or give one another name on its node: serialspan publish NAME --name OTHER", list)
	if remove != "" {
		text += "; if a node is gone for good: " + remove
	}
	return text
}

// acceptElsewhere accepts a stick for the other queries that wait for it: they fit the stick, and
// led to one of its name on a node that does not answer.
func (a *Agent) acceptElsewhere(accepted registry.Status) {
	as := &registry.Opened{Owner: accepted.Owner, Name: accepted.Device.Name, Hardware: accepted.Device.Hardware}
	for query, was := range a.opened.Get() {
		if was.Device != as.Name || was.NodeID == as.Owner {
			continue
		}
		now, err := a.registry.Resolve(a.withNodeID(query), as)
		if err == nil && now.Owner == as.Owner && now.Device.Name == as.Name && !a.answers(context.Background(), was.NodeID) {
			a.remember(query, targetOf(accepted))
		}
	}
}
