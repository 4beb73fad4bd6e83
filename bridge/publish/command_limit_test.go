package publish_test

import (
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

const lostCommandLimit = "max_stale_to_device is off instead of 1s"

func commandsStaleAfter(limit time.Duration) profile.Choice {
	return profile.Choice{Options: profile.Options{MaxStaleToDevice: limit}}
}

// wantLimits checks max_stale and max_stale_to_device of the device "lock", and its reported losses, before and after a restart.
func (s *site) wantLimits(limits, losses string) {
	s.T.Helper()
	for _, when := range []string{"before", "after"} {
		shown := s.portNamed("lock").StaleLimits
		_, reported, _ := strings.Cut(s.weakened("lock").Cause, ": ")
		if got := shown.MaxStale.Value + "/" + shown.MaxStaleToDevice.Value; got != limits || reported != losses {
			s.T.Fatalf("%s a restart, the limits are %q with the losses %q, want %q and %q", when, got, reported, limits, losses)
		}
		s.restart()
	}
}

func TestNameKeepsCommandLimit(t *testing.T) {
	for title, leave := range map[string]func(*site){
		"pulled":                    func(s *site) { s.put(0, "") },
		"renamed, still plugged in": func(s *site) { s.publish("lock", "old", profile.Choice{}) },
	} {
		atSite(t, title, nil, func(s *site) {
			s.put(0, oldAdapter)
			s.publish(ttyAt(0), "lock", commandsStaleAfter(time.Second))
			leave(s)
			s.put(1, newAdapter)
			s.publish(ttyAt(1), "lock", profile.Choice{})
			s.wantLimits("/1s", "")
		})
	}

	rules := []profile.Rule{{Match: profile.Match{Port: "1-0"}, MaxStaleToDevice: time.Second}}
	atSite(t, "the stick leaves its rule", rules, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.put(1, oldAdapter)
		s.wantLimits("off/", lostCommandLimit)

		const advice = "`serialspan publish lock --max-stale-to-device 1s`"
		if next := s.weakened("lock").Next; !strings.Contains(next, advice) {
			s.T.Fatalf("the advice is %q, want %s", next, advice)
		}
		s.publish("lock", "", commandsStaleAfter(time.Second))
		s.wantLimits("/1s", "")
	})

	atSite(t, "a rule with only max_stale takes over", append(rules, profile.Rule{Match: profile.Match{Port: "1-1"}, MaxStale: time.Minute}), func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.put(1, oldAdapter)
		s.wantLimits("1m0s/", "max_stale_to_device is 1m0s instead of 1s")
	})
}

// No way of changing from max_stale to max_stale_to_device is a loss, or leaves the commands without a limit.
func TestChangeToCommandLimitIsNoLoss(t *testing.T) {
	withBoth := []profile.Rule{{Match: lockAtPort.Match, Name: "lock", MaxStale: time.Second}}

	atSite(t, "by two commands", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", staleAfter(time.Second))
		s.publish("lock", "", commandsStaleAfter(time.Second))
		s.publish("lock", "", staleAfter(-1))
		s.wantLimits("off/1s", "")
	})

	for title, byRestart := range map[string]bool{"by a reload": false, "by a restart": true} {
		atSite(t, "in the rule, "+title, withBoth, func(s *site) {
			s.put(0, oldAdapter)
			s.rules[0].MaxStale, s.rules[0].MaxStaleToDevice = 0, 2*time.Second
			s.apply(byRestart)
			s.wantLimits("/2s", "")

			s.rules[0].MaxStaleToDevice = 0
			s.apply(byRestart)
			s.wantLimits("off/", "")
		})

		atSite(t, "by a command and an edit, "+title, withBoth, func(s *site) {
			s.put(0, oldAdapter)
			s.publish("lock", "", commandsStaleAfter(time.Second))
			s.rules[0].MaxStale = 0
			s.apply(byRestart)
			s.wantLimits("/1s", "")
		})
	}
}
