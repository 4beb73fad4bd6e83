package cluster

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Finder resolves a host argument of a command. The argument is an alias, a name, or a NodeID in a form that
// identity.NodeID.Matches accepts. The agent and the commands both use it.
type Finder struct {
	// Nodes are the hosts to search. A removed host is not found by its name, because a member may have that name now.
	Nodes []client.Node
	// Aliases is cluster.nodes from the configuration.
	Aliases map[string]string
	// IsLeaf is true if this host has mesh.leaf, so that Nodes may lack some members.
	IsLeaf bool
}

// matches returns the hosts that match word, without duplicates. A complete NodeID or an alias also matches a
// host that is not in Nodes. For such a host, only the ID is set.
func (f Finder) matches(word string) (found []client.Node) {
	exact, err := identity.ParseNodeID(word)
	if err != nil {
		exact, _ = identity.ParseNodeID(f.Aliases[word]) // zero if word is not an alias
	}
	for _, n := range append(slices.Clone(f.Nodes), client.Node{ID: exact}) {
		name := n.Name
		if n.State == client.NodeRemoved {
			name = ""
		}
		fits := !n.ID.IsZero() && (n.ID == exact || n.ID.Matches(word, name))
		if fits && !slices.ContainsFunc(found, func(other client.Node) bool { return other.ID == n.ID }) {
			found = append(found, n)
		}
	}
	return found
}

// Member returns the member that word refers to. If several match, it prefers the one that is alive. The error
// is client.NotFound or client.Ambiguous.
func (f Finder) Member(word string) (client.Node, error) {
	found := slices.DeleteFunc(f.matches(word), func(n client.Node) bool { return n.State == "" || n.State == client.NodeRemoved })
	if living := slices.DeleteFunc(slices.Clone(found), isOffline); len(living) > 0 {
		return f.single(word, living)
	}
	return f.single(word, found[:min(len(found), 1)])
}

// Exactly is like Member, but never chooses between several matches. It is for commands that cannot be undone.
// The host need not be a member.
func (f Finder) Exactly(word string) (client.Node, error) { return f.single(word, f.matches(word)) }

// Removable is like Exactly. If nothing else matches, it also finds a removed host by its name, so that a removal
// can be repeated on a host that has already applied it. Of several such hosts, it returns the last.
func (f Finder) Removable(word string) (client.Node, error) {
	found := f.matches(word)
	for _, n := range slices.Backward(f.Nodes) {
		if len(found) == 0 && n.State == client.NodeRemoved && n.Name == word {
			return n, nil
		}
	}
	return f.single(word, found)
}

func isOffline(n client.Node) bool { return n.State != client.NodeAlive }

// single returns the only element of found. It fails if found is empty or has several elements.
func (f Finder) single(word string, found []client.Node) (client.Node, error) {
	switch {
	case len(found) == 0 && f.IsLeaf:
		return client.Node{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists the members that it knows, and the hub lists all",
			"find host %q: this host knows no such member, and mesh.leaf hides other leaves", word)
	case len(found) == 0:
		return client.Node{}, client.Errorf(client.NotFound, "\"serialspan nodes\" lists the members", "find host %q: no such member", word)
	case len(found) == 1:
		return found[0], nil
	}
	var choices []string
	for _, n := range found {
		state := "online"
		if isOffline(n) {
			state = "offline"
		}
		choices = append(choices, fmt.Sprintf("%s (%s)", n.ID, state))
	}
	return client.Node{}, client.Errorf(client.Ambiguous, "use an ID instead: "+strings.Join(choices, " or "),
		"find host %q: %d members have that name", word, len(found))
}

// finder returns a Finder that searches the members and all removed hosts, of which the latest comes last.
func (c *Cluster) finder() Finder {
	f := Finder{Aliases: c.settings.Current().Cluster.Nodes, IsLeaf: c.settings.AtStart().Mesh.Leaf}
	for _, m := range c.Mesh.Members() {
		f.Nodes = append(f.Nodes, c.NodeOf(m))
	}
	removals := c.Mesh.Removals()
	slices.SortStableFunc(removals, func(a, b mesh.Removal) int { return cmp.Compare(a.KeyNumber, b.KeyNumber) })
	for _, r := range removals {
		f.Nodes = append(f.Nodes, client.Node{Name: r.Name, ID: r.ID, State: client.NodeRemoved})
	}
	return f
}
