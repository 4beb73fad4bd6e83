package publish_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestProfileOfKind checks which profile and max_stale a device gets when its rule sets a kind.
func TestProfileOfKind(t *testing.T) {
	radio := profile.Profile{Name: "zwave", Kind: "zwave", MaxStale: 1500 * time.Millisecond}
	off := profile.Profile{Name: "zwave", Disabled: true}
	uart, chip := profile.Candidate{Path: "/dev/ttyAMA0", Product: "a HAT"}, bridgetest.USB("/dev/ttyUSB0", "10c4", "ea60", "abc", "1-3")
	for _, test := range []struct {
		name  string
		of    profile.Candidate
		rule  profile.Rule
		kind  profile.Profile
		want  string
		stale time.Duration
	}{
		{"not on USB", uart, profile.Rule{Kind: "zwave"}, radio, "zwave", radio.MaxStale},
		{"behind a bridge chip", chip, profile.Rule{Kind: "zwave"}, radio, "zwave", radio.MaxStale},
		{"the rule says more", uart, profile.Rule{Kind: "zwave", MaxStale: time.Minute}, radio, "zwave", time.Minute},
		{"a known device with radio firmware", bridgetest.Pinned, profile.Rule{Kind: "zwave"}, radio, "zwave", radio.MaxStale},
		{"a known device of another kind", bridgetest.Pinned, profile.Rule{Kind: "printer"}, profile.Profile{Name: "printer", Kind: "printer"}, "esp32", 1500 * time.Millisecond},
		{"the rule names another", uart, profile.Rule{Kind: "zwave", Profile: "any"}, radio, "any", 0},
		{"the rule wants none", uart, profile.Rule{Kind: "zwave", Profile: profile.ProfileNone}, radio, "", 0},
		{"no kind", uart, profile.Rule{}, radio, "", 0},
		{"a kind of which nothing is known", uart, profile.Rule{Kind: "meter"}, radio, "", 0},
		{"turned off", uart, profile.Rule{Kind: "zwave"}, off, "", 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				test.rule.Match, test.rule.Name = profile.Match{Path: test.of.Path}, "radio"
				known := append(slices.Clone(bridgetest.Boards), test.kind)
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{test.rule}, Profiles: known}}, test.of)
				defer f.Close()

				if have := f.Device("radio"); have.Profile != test.want || have.Product != test.of.Product {
					t.Errorf("profile %q, product %q, want %q, %q", have.Profile, have.Product, test.want, test.of.Product)
				}

				c := f.DialOwner(session.Open{Device: "radio", Take: session.TakeNormal})
				if have := time.Duration(c.Accept.StaleMillis) * time.Millisecond; have != test.stale {
					t.Errorf("max_stale = %v, want %v", have, test.stale)
				}
				c.Close()
			})
		})
	}
}
