package publish_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestAdviceForSharedRule(t *testing.T) {
	shared := profile.Rule{Match: profile.Match{VID: "0403"}, Kind: "meter", Line: lineAt(9600), Allow: []identity.NodeID{server, guest}}
	const start = `- {match: {vid: "0403", pid: "6001", serial: "NEW456"}, name: "boiler", kind: "meter", line: 2400e71, allow: `
	boiler := profile.Choice{Line: lineAt(2400)}

	for title, other := range map[string]string{"plugged in": oldAdapter, "unplugged": ""} {
		atSite(t, "the other adapter is "+title, []profile.Rule{shared}, func(s *site) {
			s.put(0, oldAdapter)
			s.put(1, newAdapter)
			s.put(0, other)
			port := s.publish(ttyAt(1), "boiler", boiler)
			want := fmt.Sprintf("%s[%q, %q]}", start, server, guest)
			if port.Rule != want || port.RuleBefore != "devices.rules[0]" || port.RuleEdit != (client.RuleEdit{}) {
				s.T.Errorf("the advice is %q before %q and the edit %v, want %q before devices.rules[0] and no edit",
					port.Rule, port.RuleBefore, port.RuleEdit, want)
			}
		})
	}

	// The advised rule selects only this stick, so its allow replaces all restrictions.
	strict := profile.Rule{Match: profile.Match{Port: "1-3"}, Allow: []identity.NodeID{server}}
	atSite(t, "an earlier rule restricts the adapter", []profile.Rule{strict, shared}, func(s *site) {
		s.put(3, newAdapter)
		s.put(1, newAdapter)
		if got, want := s.publish(ttyAt(1), "boiler", boiler).Rule, fmt.Sprintf("%s[%q]}", start, server); got != want {
			s.T.Errorf("the advice is %q, want %q", got, want)
		}
	})
}

// A request can come between an edit and the reconcile that applies it. It must see one policy, and not parts of both.
func TestAdviceDuringAnEdit(t *testing.T) {
	atSite(t, "", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", staleAfter(time.Second))

		var rules []profile.Rule
		for n := range 20 { // the matching rule moves beyond the end of the previous list each time
			rules = append(rules, profile.Rule{Match: profile.Match{Serial: fmt.Sprint("OTHER", n)}})
			s.Update(profile.Policy{Rules: append(slices.Clone(rules), profile.Rule{Match: profile.Match{VID: "0403"}})})
			if ports := s.Publisher.Ports(); len(ports) != 1 || ports[0].Device != "lock" || ports[0].Rule == "" {
				s.T.Fatalf("the ports are %+v, want the lock with its rule", ports)
			}
			synctest.Wait()
		}
	})
}

func TestUnpluggedPortsShowOptions(t *testing.T) {
	atSite(t, "", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, radioSerial) // it has no options
		s.publish(ttyAt(0), "lock", staleAfter(time.Second))
		if got := s.Publisher.UnpluggedPorts(); len(got) > 0 {
			s.T.Errorf("the unplugged ports are %+v, want none", got)
		}

		s.put(0, "")
		s.put(1, "")
		s.restart()
		const want = `- {match: {vid: "0403", pid: "6001", serial: "OLD123"}, name: "lock", max_stale: 1s}`
		if got := s.Publisher.UnpluggedPorts(); len(got) != 1 || got[0].Rule != want || !got[0].IsUnplugged || got[0].Path != "" {
			s.T.Errorf("the unplugged ports are %+v, want one without a path, with the rule %s", got, want)
		}
	})
}
