package configs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The words that a rule's allow and allow_read take besides members.
const (
	wordAll  = "all"
	wordNone = "none"
)

// defaultAllowKey is the one list of a section for which an empty list differs from no list.
const defaultAllowKey = "devices.default_allow"

// isWord reports whether an item of a rule's list is that word. A name of cluster.nodes comes first.
func (c Cluster) isWord(item, word string) bool {
	_, isName := c.Nodes[word]
	return !isName && strings.EqualFold(item, word)
}

// RuleMembers returns what a rule's allow or allow_read says. list is nil if the rule lacks the key.
func (c Cluster) RuleMembers(list []string) (ids []identity.NodeID, access profile.Access, err error) {
	if list != nil && len(list) == 0 {
		return nil, profile.AccessEmpty, nil
	}
	for _, item := range list {
		switch {
		case c.isWord(item, wordAll):
			access = profile.AccessAll
		case c.isWord(item, wordNone):
			access = profile.AccessOnly
		default:
			id, err := c.Member(item)
			if err != nil {
				return nil, profile.AccessOnly, err
			}
			ids = append(ids, id)
		}
	}
	return ids, access, nil
}

// checkRuleList checks a rule's allow or allow_read, which is at key, and returns its RuleMembers.
func (c *Config) checkRuleList(p *places, key string, list []string) ([]identity.NodeID, profile.Access) {
	has := func(word string) bool {
		return slices.ContainsFunc(list, func(item string) bool { return c.Cluster.isWord(item, word) })
	}
	if has(wordAll) && has(wordNone) {
		p.report(key, "contains both all and none").advise("keep one")
	}
	for i, item := range list {
		if !c.Cluster.isWord(item, wordAll) && !c.Cluster.isWord(item, wordNone) {
			c.checkMember(p, fmt.Sprintf("%s[%d]", key, i), item)
		}
	}
	ids, access, _ := c.Cluster.RuleMembers(list) // checkMember reports the error
	return ids, access
}

// isAllow reports whether key is a rule's allow, or its default.
func isAllow(key string) bool {
	return key == defaultAllowKey || (strings.HasPrefix(key, "devices.rules[") && strings.HasSuffix(key, "].allow"))
}

// ShadowedWords returns the keys in cluster.nodes that are called all or none. A rule's allow takes
// them for those nodes.
func (c Cluster) ShadowedWords() (names []string) {
	for _, word := range []string{wordAll, wordNone} {
		if _, isName := c.Nodes[word]; isName {
			names = append(names, word)
		}
	}
	return names
}
