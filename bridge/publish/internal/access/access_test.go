package access_test

import (
	"fmt"
	"testing"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish/internal/access"
	"github.com/serialspan/serialspan/bridge/publish/internal/ruleset"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// The rows follow "The decision" in the package comment. The tests of package inventory cover longer histories.
func TestDecision(t *testing.T) {
	nodes := func(numbers ...byte) (all []identity.NodeID) {
		for _, n := range numbers {
			all = append(all, identity.NodeID{n})
		}
		return all
	}
	stickAt := func(serial, tty string) access.Stick {
		c := profile.Candidate{Path: tty, Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial}}
		return access.Stick{Candidate: c, ForRules: c, IsPluggedIn: true}
	}
	tty0, tty1 := profile.Match{Path: "/dev/tty-test0"}, profile.Match{Path: "/dev/tty-test1"}
	atFirst := []access.Stick{stickAt("L0CK77", tty0.Path), stickAt("METER7", tty1.Path)}
	swapped := []access.Stick{stickAt("L0CK77", tty1.Path), stickAt("METER7", tty0.Path)}

	for name, row := range map[string]struct {
		rules        []profile.Rule
		defaultAllow []identity.NodeID
		// Who may use the lock, before and after the sticks have swapped their ttys. "r3" may only read.
		before, after string
	}{
		"no list":              {nil, nil, "123", "123"},
		"the default":          {nil, nodes(1), "1", "1"},
		"all over a default":   {[]profile.Rule{{Match: profile.Match{VID: "0403"}, Access: profile.AccessAll}}, nodes(1), "123", "123"},
		"none":                 {[]profile.Rule{{Match: tty0, Access: profile.AccessOnly}}, nil, "", ""},
		"an always empty list": {[]profile.Rule{{Match: tty0, Access: profile.AccessEmpty}}, nodes(2), "2", "2"},
		"a restriction stays":  {[]profile.Rule{{Match: tty0, Allow: nodes(1), AllowRead: nodes(3)}}, nil, "1r3", "1r3"},
		"two restrictions":     {[]profile.Rule{{Match: tty0, Allow: nodes(1, 2)}, {Match: tty1, Allow: nodes(2, 3)}}, nil, "12", "2"},
		"a caught stick":       {[]profile.Rule{{Match: tty1, Access: profile.AccessAll}}, nodes(1), "1", "1"},
	} {
		policy := ruleset.New(profile.Policy{Rules: row.rules, DefaultAllow: row.defaultAllow}, ruleset.NewPaths(nil), "garage", 0, nil)
		guard := access.New(access.Config{Policy: policy}, nil)
		guard.UpdateRules()
		usersOfLock := func(sticks []access.Stick) (users string) {
			guard.Update(sticks, []profile.Candidate{sticks[0].Candidate, sticks[1].Candidate}, func(profile.Candidate) bool { return false })
			lists := guard.Of(sticks[0]).Lists
			for _, node := range nodes(1, 2, 3) {
				if lists.Allows(node) {
					users += fmt.Sprint(node[0])
				} else if lists.AllowsRead(node) {
					users += fmt.Sprint("r", node[0])
				}
			}
			return users
		}

		if before, after := usersOfLock(atFirst), usersOfLock(swapped); before != row.before || after != row.after {
			t.Errorf("%s: members %q and then %q may use the lock, want %q and %q", name, before, after, row.before, row.after)
		}
	}
}
