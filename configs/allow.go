package configs

import (
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

// The keywords that a rule's allow and allow_read lists accept in addition to members.
const (
	wordAll  = "all"
	wordNone = "none"
)

// defaultAllowKey is the only list outside rules and attachments for which an empty list differs from a
// missing list.
const defaultAllowKey = "devices.default_allow"

// isWord reports whether a list item is the given keyword. If cluster.nodes has an alias with that name,
// the alias takes precedence.
func (c Cluster) isWord(item, word string) bool {
	_, isName := c.Nodes[word]
	return !isName && strings.EqualFold(item, word)
}

// RuleMembers parses the allow or allow_read list of a rule. list is nil if the rule lacks the key.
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

// checkRuleList checks the allow or allow_read list at key, and returns the result of RuleMembers for it.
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

// isAllow reports whether key is the allow list of a rule, or devices.default_allow.
func isAllow(key string) bool {
	return key == defaultAllowKey || (strings.HasPrefix(key, "devices.rules[") && strings.HasSuffix(key, "].allow"))
}

// ShadowedWords returns the aliases in cluster.nodes that are named all or none. In a rule's allow list,
// such a name means that host and not the keyword.
func (c Cluster) ShadowedWords() (names []string) {
	for _, word := range []string{wordAll, wordNone} {
		if _, isName := c.Nodes[word]; isName {
			names = append(names, word)
		}
	}
	return names
}
