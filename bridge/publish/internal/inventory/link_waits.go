package inventory

import (
	"cmp"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

const (
	// linkTimeout is how long a stick waits for udev to create the link that its rule matches.
	linkTimeout = 5 * time.Second
	// linkPoll is how often the link is checked during the wait. Polling is needed because the link is
	// not watched if the rule matches on more than the path.
	linkPoll = 200 * time.Millisecond
)

// linkWaits holds the deadline of each stick that is waiting for its udev link.
//
// The kernel announces a tty before udev has created its links, such as those in /dev/serial/by-id. Until then
// the stick's rule does not match, and its device would lose its name, sessions and history.
type linkWaits map[*stick]time.Time

// holdBack returns the candidates that do not have to wait for a link. The others count as unplugged.
// bootloaders is the result of standInForBoards. A bootloader never waits, because it never gets its
// board's link.
func (w *linkWaits) holdBack(v *Inventory, candidates []profile.Candidate, bootloaders map[string]profile.Candidate) []profile.Candidate {
	before, now := *w, time.Now()
	*w = linkWaits{}
	return slices.DeleteFunc(slices.Clone(candidates), func(c profile.Candidate) bool {
		s := v.sticks.find(c)
		if s == nil {
			s = v.sticks.byKey[v.sticks.movedFrom(c, candidates)]
		}
		if _, isBootloader := bootloaders[c.Path]; s == nil || isBootloader || !v.isLinkMissing(s, c) {
			return false
		}
		deadline := cmp.Or(before[s], now.Add(linkTimeout))
		if !now.Before(deadline) {
			return false
		}
		(*w)[s] = deadline
		return true
	})
}

// isLinkMissing reports whether a rule has matched s by a link that does not exist now. c is the current
// listing of s. s may still count as plugged in, because a quick replug can fall between two listings.
func (v *Inventory) isLinkMissing(s *stick, c profile.Candidate) bool {
	isLink := s.RulePath != "" && s.RulePath != s.Path
	needsLink := func(r profile.Rule) bool { return r.Match.Path == s.RulePath && !v.policy.Matches(r.Match, c) }
	return isLink && slices.ContainsFunc(v.policy.Rules, needsLink) && !v.policy.Paths.Exists(s.RulePath)
}
