package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	// confirmTimeout is how long "nodes remove" waits for the members that are online to confirm.
	confirmTimeout = 5 * time.Second
	// confirmPollInterval is the time between two checks during that wait.
	confirmPollInterval = 50 * time.Millisecond
)

// removalDelivery follows this admin's removals until a host has them that passes them on. That is a hub that this
// host follows or, if there is none, any permanent member. Until then, the removed host can use the members' devices
// whenever this host is unreachable.
//
// It is safe for concurrent use.
type removalDelivery struct {
	cluster *Cluster
	file    *state.File[deliveryState]
}

// deliveryState is the content of removal-delivery.json.
type deliveryState struct {
	// Unconfirmed are the removed hosts whose removal has not been confirmed yet.
	Unconfirmed []identity.NodeID `json:"unconfirmed,omitempty"`
}

func openRemovalDelivery(c *Cluster) *removalDelivery {
	const loss = "status does not report a removal that has reached no other member"
	return &removalDelivery{cluster: c, file: state.Open[deliveryState](c.Store.Dir(), "removal-delivery.json", loss, c.log)}
}

// recipients are the permanent members to which this host sends a removal itself. Distant members get it from a hub.
type recipients struct {
	has, missing []mesh.Member
}

func (d *removalDelivery) recipients() (r recipients) {
	members := slices.DeleteFunc(d.cluster.Mesh.Members(), func(m mesh.Member) bool {
		return m.Self || m.Ephemeral || d.cluster.Mesh.IsRemoved(m.ID)
	})
	hasHub := slices.ContainsFunc(members, isFollowed) // members are still distant just after their hub's removal

	for _, m := range members {
		switch {
		case m.Distant && hasHub, m.Dormant && !m.Followed:
		case d.cluster.Mesh.HasRemovals(m.ID):
			r.has = append(r.has, m)
		default:
			r.missing = append(r.missing, m)
		}
	}
	return r
}

// awaited returns the members of which one has yet to confirm. It is empty if the removals are confirmed, or if
// there is no other member.
func (r recipients) awaited() []mesh.Member {
	hubs := slices.DeleteFunc(slices.Clone(r.missing), func(m mesh.Member) bool { return !m.Followed })
	switch {
	case slices.ContainsFunc(r.has, isFollowed):
		return nil
	case len(hubs) > 0:
		return hubs
	case len(r.has) > 0:
		return nil
	}
	return r.missing
}

// add records a new removal. It waits for the disk, because the host may be switched off next.
func (d *removalDelivery) add(removed identity.NodeID) {
	if len(d.recipients().awaited()) == 0 {
		return
	}
	d.file.Set(func(s deliveryState) (deliveryState, bool) {
		return deliveryState{Unconfirmed: append(slices.Clone(s.Unconfirmed), removed)}, true
	})
	d.file.Flush()
}

// report sends the removals to the recipients that are online, waits for their confirmations, and adds the result
// to removal.
func (d *removalDelivery) report(ctx context.Context, removal *client.Removal) {
	r := d.deliver(ctx)
	d.clearIfConfirmed()

	removal.Has = sortedNames(r.has)
	removal.Missing = sortedNames(r.missing)
	if len(r.awaited()) > 0 {
		removal.Unconfirmed = true
		removal.Notes = append(removal.Notes, d.problemOf(removal.ID, r).String())
	}
}

// deliver returns when all recipients that are online have confirmed, or after confirmTimeout.
func (d *removalDelivery) deliver(ctx context.Context) recipients {
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	isSent := map[identity.NodeID]bool{}
	for {
		isWaiting := d.cluster.IsStarting() // more members may be about to come online
		r := d.recipients()
		for _, m := range r.missing {
			isOnline := m.State == mesh.Alive
			if isOnline && !isSent[m.ID] {
				isSent[m.ID] = true
				d.cluster.Mesh.DeliverRemovals(m.ID)
			}
			isWaiting = isWaiting || isOnline
		}

		if !isWaiting || len(r.missing) == 0 || !chans.Sleep(ctx, confirmPollInterval) {
			return r
		}
	}
}

// resend sends unconfirmed removals to the awaited members that are online. Call it when the members have changed.
func (d *removalDelivery) resend() {
	if len(d.file.Get().Unconfirmed) == 0 {
		return
	}
	for _, m := range d.recipients().awaited() {
		if m.State == mesh.Alive {
			d.cluster.Mesh.DeliverRemovals(m.ID)
		}
	}
}

// clearIfConfirmed forgets the unconfirmed removals once no member is awaited.
func (d *removalDelivery) clearIfConfirmed() {
	confirmed := d.file.Get().Unconfirmed // read first, so that a removal that is added meanwhile stays
	if len(confirmed) == 0 || len(d.recipients().awaited()) > 0 {
		return
	}

	d.file.Set(func(s deliveryState) (deliveryState, bool) {
		left := slices.DeleteFunc(slices.Clone(s.Unconfirmed), func(id identity.NodeID) bool { return slices.Contains(confirmed, id) })
		return deliveryState{Unconfirmed: left}, len(left) < len(s.Unconfirmed)
	})
	d.cluster.Changes.Notify()
}

// problems returns a problem for each of the first few unconfirmed removals.
func (d *removalDelivery) problems() (all []problem.Problem) {
	unconfirmed := d.file.Get().Unconfirmed
	if len(unconfirmed) == 0 {
		return nil
	}
	r := d.recipients()
	if len(r.awaited()) == 0 {
		return nil
	}

	for _, id := range unconfirmed[:min(len(unconfirmed), maxShown)] {
		all = append(all, d.problemOf(id, r))
	}
	return all
}

// problemOf describes an unconfirmed removal. At least one of the recipients must be awaited.
func (d *removalDelivery) problemOf(removed identity.NodeID, r recipients) problem.Problem {
	name := removed.Short()
	for _, n := range d.cluster.RemovedNodes() {
		if n.ID == removed {
			name = n.Name
		}
	}

	awaited := "another member"
	if members := r.awaited(); members[0].Followed || len(members) == 1 {
		awaited = strings.Join(sortedNames(members), " or ")
	}
	cause := "no member has the removal yet"
	if len(r.has) > 0 {
		cause = "no hub has the removal yet"
	}

	return problem.Problem{
		Code: problem.RemovalUnconfirmed, Object: "removed host " + name,
		Cause: cause + ", so that host may still use devices",
		Next:  fmt.Sprintf(`this host must stay on until it reaches %s; "serialspan status" reports this problem until then`, awaited),
	}
}

func isFollowed(m mesh.Member) bool { return m.Followed }

func sortedNames(members []mesh.Member) (names []string) {
	for _, m := range members {
		names = append(names, nameOr(m.Name, m.ID))
	}
	slices.Sort(names)
	return names
}
