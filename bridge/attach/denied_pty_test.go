package attach_test

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/tests/wait"
)

// The search for a stranded program is expensive, and a program that is denied access may retry every second.
func TestDeniedProgramIsNotSearchedFor(t *testing.T) {
	for name, c := range map[string]struct {
		rule       profile.Rule
		isSearched bool
	}{
		"access is denied": {profile.Rule{Allow: []identity.NodeID{{99}}}, false},
		"an outage":        {profile.Rule{}, true},
	} {
		t.Run(name, func(t *testing.T) {
			r := newRestartFixtureOf(t, c.rule)
			if c.isSearched {
				r.hold = shortLimit
				r.spec.Hangup = client.HangupOutage
				r.reach(false)
				r.restart()
			}

			if _, err := wait.Read(r.open(), 1); err == nil {
				t.Fatal("the program read a byte, want a hang-up")
			}
			if got := r.attacher.Stranded(r.status().ID); got.IsZero() == c.isSearched {
				t.Errorf("the stranded program is %+v, want a report = %v", got, c.isSearched)
			}
		})
	}
}
