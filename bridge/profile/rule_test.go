package profile_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry/naming"
)

func TestRuleCheck(t *testing.T) {
	path := profile.Match{Path: "/dev/ttyS0"}
	tests := []struct {
		name string
		rule profile.Rule
		ok   bool
	}{
		{"path", profile.Rule{Match: path}, true},
		{"no match", profile.Rule{Name: "x"}, false},
		{"name that does not parse", profile.Rule{Match: path, Name: "{{.Node"}, false},
		{"name of unknown fields", profile.Rule{Match: path, Name: "{{.Serial}}"}, false},
		{"line settings", profile.Rule{Match: path, Line: line.Settings{Baud: 9600, DataBits: 7, Parity: line.ParityEven}}, true},
		{"RS-485 delay", profile.Rule{Match: path, RS485: line.RS485{On: true, BeforeSend: time.Millisecond}}, true},
		{"RS-485 delay too long", profile.Rule{Match: path, RS485: line.RS485{On: true, AfterSend: time.Second}}, false},
		{"RS-485 delay too fine", profile.Rule{Match: path, RS485: line.RS485{On: true, AfterSend: time.Microsecond}}, false},
		{"half line settings", profile.Rule{Match: path, Line: line.Settings{Baud: 9600}}, false},
	}

	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			if err := test.rule.Check(); (err == nil) != test.ok {
				t.Fatalf("Check = %v, want valid: %v", err, test.ok)
			}
		})
	}
}

// Rules and the publish command accept the same kinds, except that only rules accept one longer than 32
// characters.
func TestKinds(t *testing.T) {
	for kind, want := range map[string][2]int{
		"heat_meter": {0, 0}, "Meter.2": {0, 0}, "heat meter": {1, 1}, "-x": {1, 1},
		strings.Repeat("k", 32): {0, 0}, strings.Repeat("k", 33): {0, 1},
	} {
		choice := profile.Choice{Match: profile.Match{Path: "/dev/ttyS0"}, Kind: kind}
		ofRule, ofChoice := choice.Over(profile.Rule{}).Problems("shed"), choice.Problems()
		if [2]int{len(ofRule), len(ofChoice)} != want {
			t.Errorf("kind %q: problems are %v for a rule and %v for a command, want %d and %d", kind, ofRule, ofChoice, want[0], want[1])
		}
	}
}

func TestNameProblemQuotesWholeCharacter(t *testing.T) {
	all := profile.Choice{Name: "Küche"}.Problems()
	if len(all) != 1 {
		t.Fatalf("problems = %#v, want one", all)
	}
	if all[0].Object != "name" {
		t.Errorf("object = %q, want name", all[0].Object)
	}
	if !strings.Contains(all[0].Cause, "'ü'") {
		t.Errorf("cause = %q, want it to quote 'ü'", all[0].Cause)
	}
	if !strings.HasPrefix(all[0].Next, "use ASCII") {
		t.Errorf("next step = %q, want advice to use ASCII", all[0].Next)
	}
}

func TestRuleCheckWrapsParserErrors(t *testing.T) {
	path := profile.Match{Path: "/dev/ttyS0"}
	for want, rule := range map[error]profile.Rule{
		line.ErrSettings: {Match: path, Line: line.Settings{Baud: 9600}}, naming.ErrTemplate: {Match: path, Name: "{{"},
	} {
		if err := rule.Check(); !errors.Is(err, want) {
			t.Errorf("Check = %v, want %v", err, want)
		}
	}
}

// A max_stale below the protocol's resolution of 1 ms must not be rounded to 0, which means no limit.
func TestShortStaleLimit(t *testing.T) {
	rule := profile.Rule{MaxStale: 500 * time.Microsecond}
	if got := rule.StaleLimitToDevice(); got != time.Millisecond {
		t.Errorf("the limit for max_stale %v is %v, want 1ms", rule.MaxStale, got)
	}
}
