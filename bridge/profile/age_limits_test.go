package profile_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
)

func TestPrecedenceOfAgeLimits(t *testing.T) {
	const s, off = time.Second, -1
	type limits struct{ both, toDevice time.Duration }

	for name, test := range map[string]struct{ command, rule, profile, want limits }{
		"only commands":                    {rule: limits{0, s}, want: limits{0, s}},
		"the command overrides the rule":   {command: limits{0, 2 * s}, rule: limits{0, s}, want: limits{0, 2 * s}},
		"the rule overrides the profile":   {rule: limits{0, s}, profile: limits{0, 9 * s}, want: limits{0, s}},
		"the profile's max_stale stays":    {rule: limits{0, s}, profile: limits{2 * s, 0}, want: limits{2 * s, s}},
		"max_stale overrides the profile":  {rule: limits{s, 0}, profile: limits{0, 9 * s}, want: limits{s, s}},
		"max_stale off keeps the own key":  {command: limits{off, 0}, rule: limits{s, 2 * s}, want: limits{0, 2 * s}},
		"off overrides the profile":        {rule: limits{0, off}, profile: limits{0, 9 * s}, want: limits{0, 0}},
		"off overrides max_stale, one way": {rule: limits{s, off}, want: limits{s, 0}},
	} {
		choice := profile.Choice{Options: profile.Options{MaxStale: test.command.both, MaxStaleToDevice: test.command.toDevice}}
		rule := choice.Over(profile.Rule{MaxStale: test.rule.both, MaxStaleToDevice: test.rule.toDevice})
		rule = rule.Over(profile.Profile{MaxStale: test.profile.both, MaxStaleToDevice: test.profile.toDevice}, 0)

		if got := (limits{rule.MaxStale, rule.StaleLimitToDevice()}); got != test.want {
			t.Errorf("%s: the limits from and to the device are %v and %v, want %v and %v", name, got.both, got.toDevice, test.want.both, test.want.toDevice)
		}
	}
}
