package access

import (
	"fmt"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestRestrictionsForgetOldBoards(t *testing.T) {
	m := newRestrictions(nil)
	m.updateRules([]profile.Rule{
		{Match: profile.Match{VID: "0403"}, Access: profile.AccessOnly}, {Match: profile.Match{Path: "/dev/tty-test0"}, Access: profile.AccessOnly},
	})
	for n := range 2 * maxSticks {
		board := profile.Candidate{Hardware: registry.Hardware{VID: "0403", Serial: fmt.Sprint("BOARD", n)}}
		m.add(0, board)
		m.add(1, board)
	}
	if m.locate(nil, nil); len(m.all[0].Sticks) != maxSticks || len(m.all[1].Sticks) != 2*maxSticks {
		t.Errorf("the rules remember %d and %d sticks, want %d and %d", len(m.all[0].Sticks), len(m.all[1].Sticks), maxSticks, 2*maxSticks)
	}
}

func TestEditThatLooksLikeARemovedRule(t *testing.T) {
	ruleFor := func(port, name string, host byte) profile.Rule {
		return profile.Rule{Match: profile.Match{Port: port}, Name: name, Allow: []identity.NodeID{{host}}}
	}
	lock := profile.Candidate{Hardware: registry.Hardware{VID: "0403", Serial: "L0CK77", Port: "1-2"}}
	ofLock, moved, other := ruleFor("1-2", "lock", 1), ruleFor("1-1", "lock", 1), ruleFor("1-1", "meter", 2)
	ofMeter, wider := ruleFor("1-1", "meter", 1), moved
	wider.Allow = []identity.NodeID{{1}, {2}}

	for title, test := range map[string]struct {
		earlier profile.Rule // is deleted, and is then in last
		last    []profile.Rule
		want    []int // the rules that restrict the lock
	}{
		"a rule for the same host returns in its place":  {ofMeter, []profile.Rule{ofMeter}, nil},
		"a rule with a longer list returns in its place": {wider, []profile.Rule{wider}, nil},
		"its match is edited":                            {moved, []profile.Rule{moved}, []int{0}},
		"a similar rule returns next to it":              {moved, []profile.Rule{moved, ofLock}, []int{1}},
		"a different rule returns next to it":            {other, []profile.Rule{other, ofLock}, []int{1}},
		"a different rule returns in its place":          {other, []profile.Rule{other}, nil},
	} {
		m := newRestrictions(nil)
		m.updateRules([]profile.Rule{test.earlier, ofLock})
		m.add(1, lock)
		m.updateRules([]profile.Rule{ofLock})
		m.updateRules(test.last)

		if have := m.restrictingRules(lock); !slices.Equal(have, test.want) {
			t.Errorf("%s: the rules %v restrict the lock, want %v", title, have, test.want)
		}
	}
}
