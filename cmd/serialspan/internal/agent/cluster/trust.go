package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// Invite implements control.Cluster.
func (c *Cluster) Invite() (client.Invitation, error) {
	made, err := c.Mesh.Invite()
	if err != nil {
		return client.Invitation{}, control.APIError(err)
	}
	out := client.Invitation{Code: made.Text(), Via: c.webSocket.URL, Lifetime: client.Seconds(mesh.InvitationLifetime)}
	for _, addr := range made.Addrs {
		out.Addresses = append(out.Addresses, addr.String())
		out.Public = out.Public || mesh.IsPublic(addr.Addr())
	}
	if c.settings.Current().Cluster.Admission == "allowlist" {
		out.Notes = append(out.Notes, "this cluster has an allow list: add the id of the new host, which \"serialspan status -v\" shows there, to cluster.allow of the members")
	}
	return out, nil
}

// RotateSecret implements control.Cluster.
func (c *Cluster) RotateSecret(ctx context.Context, request client.RotateRequest) (uint32, error) {
	number, err := c.Mesh.Rotate(mesh.RotateOptions{DropOld: request.DropOld})
	switch {
	case errors.Is(err, mesh.ErrNotAdmin):
		return 0, client.Errorf(client.Refused, "", "%v", err)
	case err != nil:
		return 0, control.APIError(err)
	}
	c.log.Info("cluster secret is rotated on request", "user", control.CallerOf(ctx).User, "key", number)
	return number, nil
}

// Key returns the state of the cluster secret.
func (c *Cluster) Key() *client.Key {
	k := c.Mesh.Keys()
	out := &client.Key{Number: k.Number, Oldest: k.Oldest, Next: k.Next}
	for _, id := range k.Behind {
		out.Behind = append(out.Behind, c.NameOf(id))
	}
	if r := k.Rotation; r.Phase != mesh.PhaseNone {
		out.Rotation = &client.Rotation{Number: r.Number, Phase: r.Phase.String(), Has: []string{}, Missing: []client.Missing{}}
		for _, id := range r.Has {
			out.Rotation.Has = append(out.Rotation.Has, c.NameOf(id))
		}
		for _, id := range slices.SortedFunc(maps.Keys(r.Missing), identity.NodeID.Compare) {
			out.Rotation.Missing = append(out.Rotation.Missing, client.Missing{Node: c.NameOf(id), ID: id, Why: r.Missing[id]})
		}
	}
	return out
}

// RemoveNode implements control.Cluster.
func (c *Cluster) RemoveNode(ctx context.Context, node string) (client.Removal, error) {
	id, name, err := c.removable(ctx, node)
	if err != nil {
		return client.Removal{}, err
	}
	if _, err := c.Mesh.Remove(id, name); err != nil {
		if errors.Is(err, mesh.ErrRemoveSelf) {
			return client.Removal{}, client.Errorf(client.Invalid, "", "%v", err)
		}
		return client.Removal{}, control.APIError(err)
	}
	defer c.Changes.Notify()
	c.log.Info("host is removed on request", "user", control.CallerOf(ctx).User, "node", id.String())
	config := c.settings.Current()
	r := client.Removal{
		Node: name, ID: id, Everywhere: slices.Contains(c.settings.Admins(), c.Mesh.Self()),
		RotateSecret: config.Cluster.Admission == "secret",
	}
	if !r.Everywhere {
		r.Notes = append(r.Notes, fmt.Sprintf("only this host has removed it: other members do so when %s is in their cluster.admins", c.Mesh.Self()))
	}
	if r.RotateSecret {
		note := "the removed host still has the cluster secret, and could join as a new member: run \"serialspan secret rotate\""
		if !r.Everywhere {
			note += " after all members have removed it: any other member would give it the new secret"
		}
		r.Notes = append(r.Notes, note)
	}
	r.Notes = append(r.Notes, problem.Texts(mentions(config, id))...)
	return r, nil
}

// removable finds the node to remove, by its alias, its name or its NodeID. A NodeID need not
// be that of a known member.
func (c *Cluster) removable(ctx context.Context, node string) (id identity.NodeID, name string, err error) {
	if alias, ok := c.settings.Current().Cluster.Nodes[node]; ok {
		node = alias
	}
	m, err := c.member(ctx, node)
	if err == nil {
		return m.ID, m.Name, nil
	}
	if id, parseErr := identity.ParseNodeID(node); parseErr == nil {
		return id, "", nil
	}
	return id, "", err
}

// mentions lists the places at which the configuration names a removed node.
func mentions(config configs.Config, id identity.NodeID) (all []problem.Problem) {
	say := func(key string) {
		all = append(all, problem.Newf(problem.ConfigRemovedNode, config.Place(key), "names the removed host %s; delete it there", id.Short()))
	}
	for _, name := range slices.Sorted(maps.Keys(config.Cluster.Nodes)) {
		if parsed, err := identity.ParseNodeID(config.Cluster.Nodes[name]); err == nil && parsed == id {
			say("cluster.nodes." + name)
		}
	}
	lists := map[string][]string{"cluster.allow": config.Cluster.Allow, "cluster.admins": config.Cluster.Admins}
	for i, rule := range config.Devices.Rules {
		lists[fmt.Sprintf("devices.rules[%d].allow", i)] = rule.Allow
		lists[fmt.Sprintf("devices.rules[%d].allow_read", i)] = rule.AllowRead
		lists[fmt.Sprintf("devices.rules[%d].standby", i)] = rule.Standby
	}
	for _, key := range slices.Sorted(maps.Keys(lists)) {
		for i, word := range lists[key] {
			if member, err := config.Cluster.Member(word); err == nil && member == id {
				say(fmt.Sprintf("%s[%d]", key, i))
			}
		}
	}
	return all
}

// RemovedNodes lists the removed nodes, each once.
func (c *Cluster) RemovedNodes() (all []client.Node) {
	seen := make(map[identity.NodeID]bool)
	for _, r := range c.Mesh.Removals() {
		if r.Honoured && !seen[r.ID] && r.ID != c.Mesh.Self() {
			seen[r.ID] = true
			all = append(all, client.Node{Name: nameOr(r.Name, r.ID), ID: r.ID, State: client.NodeRemoved, RemovedBy: c.NameOf(r.By)})
		}
	}
	return all
}

func nameOr(name string, id identity.NodeID) string {
	if name == "" {
		return id.Short()
	}
	return name
}

// maxIgnored is how many ignored removals the status shows. Any member can make some.
const maxIgnored = 3

// TrustProblems returns the problems with the cluster secret and with removals.
func (c *Cluster) TrustProblems() []problem.Problem {
	all := slices.Concat(c.Mesh.Keys().Diagnosis, c.SecretFile.Problems(c.secret.Cluster))
	config := c.settings.Current()
	ignored := 0
	for _, r := range c.Mesh.Removals() {
		switch {
		case r.Honoured:
			all = append(all, mentions(config, r.ID)...)
		case !c.Mesh.IsRemoved(r.ID) && ignored < maxIgnored:
			ignored++
			all = append(all, problem.Newf(problem.RemovalIgnored, "host "+nameOr(r.Name, r.ID), "%s has removed it, but is not in cluster.admins here; to remove it here too, add %[1]s there", c.NameOf(r.By)))
		}
	}
	return all
}
