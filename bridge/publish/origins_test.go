package publish_test

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
)

// Publish reports every setting along with its source: default, profile, rule or command.
func TestSettingsHaveOrigins(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		match := profile.Match{VID: "0658"}
		f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{
			Rules:    []profile.Rule{{Match: match, Name: "lock", Profile: "stick", History: 1e6, Expect: time.Hour}},
			Profiles: []profile.Profile{{Name: "stick", Kind: "zwave", Matches: []profile.Match{{VID: "1234"}}, Hold: time.Minute}},
		}}, bridgetest.Zwave)
		defer f.Close()

		port, err := f.Publisher.Publish(t.Context(), "lock", profile.Choice{Options: profile.Options{History: 64e3, KeepHistory: true}})
		var have, keys []string
		for key, s := range port.AllSettings() {
			have, keys = append(have, fmt.Sprint(key, *s)), append(keys, key)
		}

		const want = "name{lock devices.rules[0] } kind{zwave profile } profile{stick devices.rules[0] } line{115200n81 default } protocol{  } busy{kick default } " +
			"hold{1m0s profile } history{64kB command 1MB} keep_history{true command } expect{1h0m0s devices.rules[0] } standby{  } max_stale{off default } max_stale_to_device{  }"
		if err != nil || strings.Join(have, " ") != want {
			t.Errorf("settings = %v (error %v), want\n%s", have, err, want)
		}

		for i, s := range (profile.Rule{}).Settings() {
			if i >= len(keys) || keys[i] != s.Key {
				t.Errorf("keys = %v, want %s at index %d", keys, s.Key, i)
			}
		}
	})
}

// A rule is added that conflicts with an earlier publish command. The command wins, and the reported problem
// suggests a command that resolves the conflict without losing other settings.
func TestCommandAgainstRule(t *testing.T) {
	const overrides = `"serialspan publish" overrides devices.rules[0], so `
	wait := profile.Options{Busy: profile.BusyWait}
	for name, test := range map[string]struct {
		first profile.Choice
		rule  profile.Rule
		want  string         // suffix of the problem, or empty for none
		ends  profile.Choice // the command that the problem suggests
	}{
		"other keys":     {first: profile.Choice{Name: "lock"}, rule: profile.Rule{Busy: profile.BusyRefuse}},
		"the same value": {first: profile.Choice{Name: "a-zwave", Kind: "zwave"}, rule: profile.Rule{Name: "a-{{.Kind}}"}},
		"the rule has all keys": {
			profile.Choice{Name: "lock", Options: wait}, profile.Rule{Name: "door", Busy: profile.BusyRefuse},
			"device lock: " + overrides + "name is lock, not door, and busy is wait, not refuse; change the rule, or to use the rule's settings run: serialspan unpublish lock",
			profile.Choice{Unpublished: true},
		},
		"only the command has the name": {
			profile.Choice{Name: "lock", Options: wait}, profile.Rule{Busy: profile.BusyRefuse},
			"run: serialspan publish lock --busy refuse", profile.Choice{Options: profile.Options{Busy: profile.BusyRefuse}},
		},
		"unpublished": {profile.Choice{Unpublished: true}, profile.Rule{Name: "lock"}, "run: serialspan publish " + bridgetest.Zwave.Path, profile.Choice{}},
		"keys that exclude each other": {
			profile.Choice{Name: "lock", Options: profile.Options{History: 1e6}}, profile.Rule{CloseUnused: true},
			"remove close_unused or history, or to remove an option run: serialspan publish lock --clear KEY", profile.Choice{},
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
			defer f.Close()
			say := func(choice profile.Choice) {
				var err error
				if choice.Unpublished {
					_, err = f.Publisher.Unpublish(t.Context(), bridgetest.Zwave.Path)
				} else {
					_, err = f.Publisher.Publish(t.Context(), bridgetest.Zwave.Path, choice)
				}
				if err != nil {
					t.Fatalf("%s: run the command: %v", name, err)
				}
			}

			say(test.first)
			test.rule.Match = profile.Match{VID: "0658"}
			f.Publisher.Update(profile.Policy{Rules: []profile.Rule{test.rule}})
			synctest.Wait()
			if have := strings.Join(f.Publisher.Problems(), "\n"); !strings.HasSuffix(have, test.want) || test.want == "" && have != "" {
				t.Errorf("%s: problems = %q, want %q", name, have, test.want)
			}

			if !strings.HasSuffix(test.want, "--clear KEY") {
				say(test.ends)
			} else if _, err := f.Publisher.PublishWithout(t.Context(), "lock", test.ends, "history"); err != nil {
				t.Fatalf("%s: clear the option: %v", name, err)
			}
			if have := f.Publisher.Problems(); len(have) != 0 || len(f.Published()) != 1 {
				t.Errorf("%s: after the suggested command, problems = %q and published = %q, want none and one device", name, have, f.Published())
			}
		})
	}
}

// TestStaleLimitsHaveOrigins sets limits in a profile, a rule and a command. The port must show the limits
// in force, each with its source.
func TestStaleLimitsHaveOrigins(t *testing.T) {
	const off = -1
	for name, test := range map[string]struct {
		profile, toDevice, rule, command time.Duration
		want                             string
	}{
		"a profile with both limits":     {profile: time.Minute, toDevice: time.Second, want: "{{1m0s profile } {1s profile }}"},
		"a profile limits only commands": {toDevice: time.Second, want: "{{  } {1s profile }}"},
		"a rule replaces both":           {profile: time.Minute, toDevice: time.Second, rule: 2 * time.Second, want: "{{2s devices.rules[0] } {  }}"},
		"a command over a rule":          {rule: off, command: time.Second, want: "{{1s command off} {  }}"},
		"a command removes both":         {profile: time.Minute, toDevice: time.Second, command: off, want: "{{off command } {  }}"},
	} {
		synctest.Test(t, func(t *testing.T) {
			f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{
				Rules:    []profile.Rule{{Match: profile.Match{VID: "0658"}, Name: "lock", Profile: "stick", MaxStale: test.rule}},
				Profiles: []profile.Profile{{Name: "stick", Kind: "zwave", MaxStale: test.profile, MaxStaleToDevice: test.toDevice}},
			}}, bridgetest.Zwave)
			defer f.Close()

			port, err := f.Publisher.Publish(t.Context(), "lock", profile.Choice{Options: profile.Options{MaxStale: test.command}})
			if got := fmt.Sprint(port.StaleLimits); err != nil || got != test.want {
				t.Errorf("%s: the limits are %s with error %v, want %s", name, got, err, test.want)
			}
		})
	}
}
