package ruleset

import (
	"path/filepath"
	"slices"

	"github.com/serialspan/serialspan/bridge/internal/kernel/ttypath"
	"github.com/serialspan/serialspan/bridge/profile"
)

// Paths holds what the file system has said about some paths: whether each is a port, and where it leads. Every
// rule is compared with every port, and reading the links for each pair would be slow.
//
// A path that is missing is read when it is first needed. Paths is not safe for concurrent use.
type Paths struct {
	exists func(path string) bool
	isPort map[string]bool
	links  ttypath.Cache
}

// NewPaths returns Paths that has read nothing yet. exists reports whether a path is a tty now.
func NewPaths(exists func(path string) bool) *Paths {
	return &Paths{exists: exists, isPort: map[string]bool{}, links: ttypath.Cache{}}
}

// ReadPolicy reads the paths of all rules and choices.
func (p *Paths) ReadPolicy(policy profile.Policy) {
	for _, m := range MatchesOf(policy) {
		// Check the existence first. A link that appears between the two steps then counts as matching its port. In the
		// other order it would count as a separate port, and would end a stick's wait for its link too early.
		if m.OnlyPath() || filepath.IsAbs(m.Path) {
			p.Exists(m.Path)
		}
		p.links.Resolve(m.Path)
	}
}

// ReadPort reads where the path of a port leads.
func (p *Paths) ReadPort(path string) { p.links.Resolve(path) }

// Exists reports whether the path of a rule leads to a port. A gateway always counts as plugged in,
// because its device finds out whether it is reachable when it connects.
func (p *Paths) Exists(path string) bool {
	isPort, isKnown := p.isPort[path]
	if !isKnown {
		isPort = profile.IsGateway(path) || p.exists(path)
		p.isPort[path] = isPort
	}
	return isPort
}

// Matches is like m.Matches(c), but uses the links in set.Paths.
func (set *Set) Matches(m profile.Match, c profile.Candidate) bool {
	if m.Path != "" && m.Path != c.Path {
		if !set.Paths.links.IsSame(m.Path, c.Path) {
			return false
		}
		m.Path = c.Path
	}
	return m.Matches(c)
}

// MatchesOf returns the matches of all rules and choices.
func MatchesOf(policy profile.Policy) (all []profile.Match) {
	for _, rule := range policy.Rules {
		all = append(all, rule.Match)
	}
	for _, choice := range policy.Choices {
		all = append(all, choice.Match)
	}
	return all
}

// LeadsToAny reports whether a path leads to one of the ports.
func (set *Set) LeadsToAny(path string, ports []profile.Candidate) bool {
	return slices.ContainsFunc(ports, func(c profile.Candidate) bool { return set.Matches(profile.Match{Path: path}, c) })
}
