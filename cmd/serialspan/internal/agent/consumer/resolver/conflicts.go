package resolver

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxListed limits how many sticks a problem lists, because a malicious member can publish thousands.
const maxListed = 8

// isOnline reports whether the owner of a device is alive, and responded when it was last contacted.
func (r *Resolver) isOnline(s registry.Status) bool {
	return s.OwnerAlive && r.config.SilentFor(s.Owner) == 0
}

// Conflicts lists the names that several sticks share. It lists none during startup, because it would
// advise removing a host that merely has not been heard from yet.
//
// It leaves out the accept commands in advised, which the status already shows. A second accept would also
// accept weaker protection.
func (r *Resolver) Conflicts(advised []problem.Action) (all []problem.Problem) {
	if r.config.Cluster.IsStarting() {
		return nil
	}
	sticks := map[string][]registry.Status{}
	for _, s := range r.config.Registry.Devices() {
		if s.Conflict {
			sticks[s.Device.Name] = append(sticks[s.Device.Name], s)
		}
	}
	for _, name := range slices.Sorted(maps.Keys(sticks)) {
		all = append(all, r.conflict(name, sticks[name], advised))
	}
	return all
}

func (r *Resolver) conflict(name string, sticks []registry.Status, advised []problem.Action) problem.Problem {
	p := problem.Problem{Code: problem.DeviceNameTwice, Object: fmt.Sprintf("device name %q", name), Device: name, Subject: problem.OfName(name)}
	p.Cause = fmt.Sprintf("%d sticks share this name, so hosts that have not used it before cannot open it", len(sticks))

	var online, offline []registry.Status
	sticksByHostName := map[string]int{}
	for _, s := range sticks {
		sticksByHostName[s.OwnerName]++
		if r.isOnline(s) {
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
		if s.OwnerName == "" || sticksByHostName[s.OwnerName] > 1 {
			place = name + "@" + s.Owner.String()
			remarks = append(remarks, "host "+r.config.Cluster.NameOf(s.Owner))
		}

		switch known := r.known(name); {
		case !r.isOnline(s):
			remarks = append(remarks, "offline")
			removes = append(removes, "serialspan nodes remove "+s.Owner.String())
			p.Actions = append(p.Actions, control.RemoveNodeAction(s.Owner))
		case len(offline) == 0:
		case slices.ContainsFunc(offline, func(old registry.Status) bool { return old.OwnerName == s.OwnerName }):
			reinstalled = true
			action := control.AcceptAction(name, s.Owner)
			isAccepted := known != nil && known.Owner == s.Owner
			if !isAccepted && !slices.Contains(advised, action) {
				accepts = append(accepts, "serialspan accept "+naming.ShellWord(place))
				p.Actions = append(p.Actions, action)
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

	// The advice mentions a restored backup first, because removing a member cannot be undone.
	const ifReinstalled = "if you restored its backup, run there: serialspan accept --board, or else, only if you reinstalled it"
	list, remove := strings.Join(places, ", "), strings.Join(removes, " and ")
	switch {
	case len(accepts) > 0:
		p.Cause = p.Cause + ": " + list
		p.Next = fmt.Sprintf("%s: %s, and then %s", ifReinstalled, strings.Join(accepts, " or "), remove)
	case reinstalled && remove != "":
		p.Cause = p.Cause + ": " + list
		p.Next = ifReinstalled + ", remove the old member: " + remove
	default:
		p.Next = fmt.Sprintf("open one of %s, or rename one on its host: serialspan publish NAME --name OTHER", list)
		if remove != "" {
			p.Next += ", or if a host is gone for good and you will not restore its backup: " + remove
		}
	}
	return p
}
