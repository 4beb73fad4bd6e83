package publish_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
)

// A withheld port stays unpublished, although it has a profile and an earlier publish command. Other ports are not affected.
func TestWithheldPort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		match := profile.Match{Serial: radioSerial}
		declared := profile.Rule{Match: match, Name: "lock", IsDeclared: true, Access: profile.AccessOnly}
		s := newSite(t, declared)
		defer s.Close()
		s.put(0, radioSerial)
		s.put(1, "SKY1")
		if _, err := s.Publisher.Publish(t.Context(), ttyAt(0), profile.Choice{Kind: "zwave"}); err != nil || !s.Device("lock").IsDeclared {
			t.Fatalf("publish returned %v, and the device is %+v; want a declared device", err, s.Device("lock"))
		}

		s.rules = []profile.Rule{{Match: match, IsWithheld: true}}
		for _, byRestart := range []bool{false, true} {
			s.apply(byRestart)
			if port := s.portAt(0); port.Device != "" || !strings.Contains(port.Next, match.YAML()) {
				t.Errorf("the withheld port has the name %q and the advice %q, want no name and its match", port.Device, port.Next)
			}
		}
		if _, err := s.Publisher.Publish(t.Context(), ttyAt(0), profile.Choice{Name: "open"}); !errors.Is(err, client.Refused) {
			t.Errorf("publish of the withheld port returned %v, want a refusal", err)
		}
		if other := s.portAt(1).Device; other == "" || s.Device(other).IsDeclared {
			t.Errorf("the other stick has the name %q, want it published without the mark", other)
		}

		s.rules = []profile.Rule{declared}
		s.apply(false)
		if got := s.portAt(0).Device; got != "lock" {
			t.Errorf("after a new declaration the port has the name %q, want lock", got)
		}
	})
}

// A declared path selects neither the kernel's console, nor a tty that discovery does not list, such as a link or a PTY.
func TestDeclaredPath(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rules []profile.Rule
		for i, name := range []string{"uart", "console", "unlisted"} {
			rules = append(rules, profile.Rule{Match: profile.Match{Path: ttyAt(i)}, Name: name, IsDeclared: true})
		}
		s := newSite(t, rules...)
		defer s.Close()
		s.Plug(profile.Candidate{Path: ttyAt(0)}, profile.Candidate{Path: ttyAt(1), Skip: "console"})
		s.apply(false)

		if got := s.Published(); len(got) != 1 || !strings.Contains(got[0], "uart") {
			t.Errorf("got the devices %v, want only uart", got)
		}
	})
}
