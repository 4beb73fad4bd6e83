package cluster

import (
	"context"
	"fmt"
	"slices"
	"sync"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// RemovalPreviewer says what the removal of a host would do. It asks the remover, which then does the work.
type RemovalPreviewer struct{ remover remover }

// NewRemovalPreviewer returns the RemovalPreviewer of a cluster.
func NewRemovalPreviewer(c *Cluster) RemovalPreviewer { return RemovalPreviewer{remover{c}} }

// PreviewRemoval implements control.RemovalPreviewer.
func (p RemovalPreviewer) PreviewRemoval(ctx context.Context, node string, keepSecret bool) (client.RemovalPreview, error) {
	c := p.remover.cluster
	c.AwaitStart(ctx)
	found, err := p.remover.find(ctx, node)
	if err != nil {
		return client.RemovalPreview{}, err
	}

	reached, ignoring := p.reachable(ctx, found.ID)
	preview := client.RemovalPreview{Node: found.Name, ID: found.ID}
	whyNot := p.whyNoRotation(found, reached, keepSecret)
	preview.Rotates = whyNot == ""
	if preview.Rotates {
		preview.Notes = []string{"the cluster secret will be rotated, which outdates your copies of it"}
	} else {
		preview.Notes = []string{"the cluster secret will not be rotated, because " + whyNot}
	}

	isBinding := preview.Rotates || c.Mesh.Exclusions.IsRotatedOut(found.ID) || c.audit.isAdmin()
	admitting := p.admitting(found.ID, reached, ignoring, isBinding)
	preview.Admitting = sortedNames(admitting)
	effect := fmt.Sprintf("host %s may still be admitted on %s, and use the devices there, until ", nameOr(found.Name, found.ID), joinNames(admitting))
	switch {
	case len(admitting) == 0 && c.audit.isAdmin(): // distant and metered members were not asked
		effect = "no member that lists this host in cluster.admins will admit this NodeID any more"
	case len(admitting) == 0:
		effect = "no member will admit this NodeID any more"
	case isBinding:
		effect += "the removal applies there too"
	default:
		effect += "you have also removed it there"
	}
	preview.Notes = append(preview.Notes, effect)
	if ignoring = slices.DeleteFunc(ignoring, func(m mesh.Member) bool { return !hasMember(admitting, m.ID) }); len(ignoring) > 0 {
		preview.Notes = append(preview.Notes, "the removal is ignored until you add this host to cluster.admins on "+joinNames(ignoring))
	}
	return preview, ctx.Err()
}

// whyNoRotation returns why the removal would not rotate the secret, or "" if it would.
func (p RemovalPreviewer) whyNoRotation(host client.Node, reached []mesh.Member, keepSecret bool) string {
	c, removed := p.remover.cluster, host.ID
	mayJoin := ", so " + nameOr(host.Name, removed) + " could join as a new member"
	switch {
	case c.settings.Current().Cluster.Admission != "secret":
		return "this host has an allowlist"
	case c.Mesh.Exclusions.IsRotatedOut(removed):
		return "it has already been rotated for this removal"
	case len(c.settings.Admins()) > 0:
		return "this host has cluster.admins" + mayJoin + " until you rotate it"
	case keepSecret:
		return "you have asked to keep it" + mayJoin
	}
	if cause, _ := p.remover.obstacle(removed, reached, p.remover.isOnline(removed)); cause != "" {
		return cause + mayJoin
	}
	return ""
}

// reachable returns the members to which this host could deliver a removal now. It compares with them as a delivery
// does, because a member that has just gone silent still looks online, and its cluster.admins may have changed.
// If this host is an admin, ignoring are those of them that do not accept it as one.
func (p RemovalPreviewer) reachable(ctx context.Context, removed identity.NodeID) (reached, ignoring []mesh.Member) {
	c := p.remover.cluster
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()

	var mu sync.Mutex
	var asking sync.WaitGroup
	recipients := c.delivery.recipients()
	for _, m := range slices.Concat(recipients.has, recipients.missing) {
		if m.ID == removed || m.State != mesh.Alive {
			continue
		}
		asking.Go(func() {
			if c.Mesh.Exclusions.Refresh(ctx, m.ID) != nil {
				return
			}
			isIgnoring := c.audit.isAdmin() && p.ignoresAdmin(ctx, m.ID)
			mu.Lock()
			defer mu.Unlock()
			reached = append(reached, m)
			if isIgnoring {
				ignoring = append(ignoring, m)
			}
		})
	}
	asking.Wait()
	return reached, ignoring
}

// ignoresAdmin reports whether a member is known not to list this host in cluster.admins. It does not ask over a metered
// link, because the response is the member's whole report.
func (p RemovalPreviewer) ignoresAdmin(ctx context.Context, member identity.NodeID) bool {
	c := p.remover.cluster
	if c.IsMetered(member) {
		return c.Mesh.Exclusions.Stance(member) == mesh.StanceExcludes
	}
	result, _ := c.audit.askMember(ctx, member) // nil without a response
	return result != nil
}

// admitting returns the members that may still admit the host after its removal here. isBinding says that a member
// applies the removal once it has it.
func (p RemovalPreviewer) admitting(removed identity.NodeID, reached, ignoring []mesh.Member, isBinding bool) []mesh.Member {
	c := p.remover.cluster
	signed := signersOf(removed, c.Mesh.Removals())
	hasHub := slices.ContainsFunc(reached, isFollowed)

	listed := p.remover.others(removed)
	dormant := slices.DeleteFunc(c.Mesh.Dormant(), func(m mesh.Member) bool { return m.ID == removed || c.Mesh.IsRemoved(m.ID) || hasMember(listed, m.ID) })

	return slices.DeleteFunc(append(listed, dormant...), func(m mesh.Member) bool {
		getsIt := hasMember(reached, m.ID) || (hasHub && m.Distant && passesSecretsOn(m))
		return signed[m.ID] || c.Mesh.Exclusions.IsExcludedOn(m.ID, removed) || (isBinding && getsIt && !hasMember(ignoring, m.ID))
	})
}

func hasMember(members []mesh.Member, id identity.NodeID) bool {
	return slices.ContainsFunc(members, func(m mesh.Member) bool { return m.ID == id })
}
