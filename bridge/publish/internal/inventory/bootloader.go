package inventory

import (
	"slices"

	"github.com/serialspan/serialspan/bridge/profile"
)

// standInForBoards gives each bootloader among the candidates the identity of its board. It modifies
// candidates in place. Names, rules, choices, restrictions and other hosts then all see the board. The
// result holds the bootloaders as they were discovered, by path.
func (v *Inventory) standInForBoards(candidates []profile.Candidate) map[string]profile.Candidate {
	bootloaders := map[string]profile.Candidate{}
	for i, c := range candidates {
		board := v.boardOf(c)
		if board == nil || slices.ContainsFunc(candidates, func(o profile.Candidate) bool { return v.sticks.find(o) == board }) {
			continue // c is not a bootloader, or the board itself is listed, perhaps in another USB port
		}
		bootloaders[c.Path] = c
		candidates[i] = board.Candidate
		candidates[i].Path = c.Path
		candidates[i].Skip = c.Skip
	}
	return bootloaders
}

// boardOf returns the stick whose bootloader is c, or nil. This is the stick that was last in the USB
// port of c, provided that its profile lists c as a bootloader. If several sticks have used that port, a
// restart loses their order, and the result is nil.
func (v *Inventory) boardOf(c profile.Candidate) *stick {
	lists := func(p profile.Profile) bool {
		return slices.ContainsFunc(p.Bootloaders, func(m profile.Match) bool { return m.Matches(c) })
	}
	// If a rule matches the bootloader's own product ID, the bootloader is a separate device.
	isOwnRule := func(r profile.Rule) bool { return r.Match.PID != "" && v.policy.Matches(r.Match, c) }
	if c.Hardware.Port == "" || !slices.ContainsFunc(v.policy.Profiles, lists) || slices.ContainsFunc(v.policy.Rules, isOwnRule) {
		return nil
	}

	var last *stick
	isTie := false
	for _, s := range v.sticks.byKey {
		switch {
		case s.Hardware.Port != c.Hardware.Port || s.Hardware.Interface != c.Hardware.Interface || Key(s.Candidate) == Key(c):
		case last == nil, s.isPluggedIn(), !last.isPluggedIn() && s.unpluggedAt.After(last.unpluggedAt):
			last = s
			isTie = false
		case s.unpluggedAt.Equal(last.unpluggedAt):
			isTie = true
		}
	}

	if last == nil || isTie || last.elsewhere {
		return nil
	}
	if known, _ := profile.Find(v.policy.Profiles, last.Candidate); !lists(known) {
		return nil
	}
	return last
}
