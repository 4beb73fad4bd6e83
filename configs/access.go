package configs

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
)

// Member returns the NodeID for an item of a list such as cluster.allow: a NodeID, or a
// name from cluster.nodes.
func (c Cluster) Member(word string) (identity.NodeID, error) {
	text, ok := c.Nodes[word]
	id, err := identity.ParseNodeID(cmp.Or(text, word))
	switch {
	case err == nil:
		return id, nil
	case ok:
		return id, fmt.Errorf("cluster.nodes.%s is not a valid NodeID", word)
	}
	best := nearest(word, slices.Sorted(maps.Keys(c.Nodes)))
	if best != "" {
		return id, problem.Advise(fmt.Errorf("%q is neither a NodeID nor a name in cluster.nodes", word), fmt.Sprintf("did you mean %q?", best))
	}
	return id, problem.Advise(fmt.Errorf("%q is neither a NodeID nor a name in cluster.nodes", word),
		"any host can claim a name, so replace it with the NodeID that \"serialspan nodes --json\" shows on any running member "+
			"(to start this agent first, a device's allow list can be set to none)")
}

func (c *Config) checkNodes(p *places) {
	for _, name := range slices.Sorted(maps.Keys(c.Cluster.Nodes)) {
		key := "cluster.nodes." + name
		checkNodeName(p, key, name)
		if _, err := identity.ParseNodeID(c.Cluster.Nodes[name]); err != nil {
			found := p.report(key, "%q is not a valid NodeID", c.Cluster.Nodes[name])
			found.advise("use the 26-character id that \"serialspan status -v\" shows on that host").UnknownHost = c.unknownHost(c.Cluster.Nodes[name])
		}
	}
}

// Members calls Member for each item of a list, and returns the NodeIDs.
func (c Cluster) Members(words []string) ([]identity.NodeID, error) {
	var ids []identity.NodeID
	for _, word := range words {
		id, err := c.Member(word)
		if err != nil {
			return nil, err
		}
		ids = append(ids, id)
	}
	return ids, nil
}

func (c *Config) checkAdmission(p *places) {
	c.checkAllow(p, "cluster.allow", c.Cluster.Allow)
	c.checkAllow(p, "cluster.admins", c.Cluster.Admins)
	c.checkRuleList(p, defaultAllowKey, c.Devices.DefaultAllow)
	listed := c.Cluster.Admission == "allowlist"
	switch {
	case listed && len(c.Cluster.Allow) == 0:
		p.report("cluster.allow", "is empty, so no other host could be a member").advise("list NodeIDs or names from cluster.nodes")
	case !listed && len(c.Cluster.Allow) > 0:
		p.report("cluster.allow", "has no effect on its own").advise("add admission: allowlist, or remove the list")
	}
}

// checkAllow checks that each item of the list at key identifies a member.
func (c *Config) checkAllow(p *places, key string, allow []string) {
	for i, word := range allow {
		c.checkMember(p, fmt.Sprintf("%s[%d]", key, i), word)
	}
}

// checkMember checks that word, the list item at key, is a NodeID or a name from cluster.nodes.
func (c *Config) checkMember(p *places, key, word string) {
	if _, named := c.Cluster.Nodes[word]; named || p.isFull() {
		return // checkNodes reports a wrong NodeID
	}
	if _, err := c.Cluster.Member(word); err != nil {
		parts := problem.FromError(problem.ConfigInvalid, key, err)
		p.report(key, "%s", parts.Cause).advise("%s", parts.Next).UnknownHost = c.unknownHost(word)
	}
}

func (c *Config) unknownHost(word string) *UnknownHost {
	return &UnknownHost{Word: word, NodeName: c.Node.Name, StateDir: c.Node.StateDir, SecretFile: c.Cluster.SecretFile}
}

func (c *Config) checkControl(p *places) {
	c.checkControlOfSystem(p)
	for i, dir := range c.Control.LinkDirs {
		if !filepath.IsAbs(dir) {
			p.report(fmt.Sprintf("control.link_dirs[%d]", i), "%q must be an absolute path", dir)
		}
	}
}

// Owner returns the user on whose behalf the agent creates the configured attachments. This is the owner
// of the file, or the current user if the owner is unknown.
func (c *Config) Owner() int {
	if c.File != "" {
		if owner := system.Owner(c.File); owner != system.UnknownUser {
			return owner
		}
	}
	return system.User()
}
