package publish_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

var lockProtection = registry.Protection{Record: 1, IsRestricted: true, MaxStale: time.Second, MaxStaleToDevice: time.Second}

// seeLock shows the site that the host shed has, or has had, a stick under the name lock.
func (s *site) seeLock(serial string, state registry.State, p registry.Protection) {
	device := registry.Device{Name: "lock", State: state, Hardware: stickAt(3, serial).Hardware, Protection: p}
	s.Publisher.UpdateOthers([]registry.Status{{Owner: identity.NodeID{9}, OwnerName: "shed", OwnerAlive: true, Device: device}})
	s.settle()
}

// moveLockHere moves a restricted adapter from shed to the first socket, and publishes it under its name.
func (s *site) moveLockHere() {
	s.seeLock(oldAdapter, registry.StateAway, lockProtection)
	s.put(0, oldAdapter)
	s.publish(ttyAt(0), "lock", profile.Choice{})
}

// wantAdmitted checks who may open the device in a socket, and whether the status asks for a rule.
func (s *site) wantAdmitted(socket int, hosts string, needsAllow bool) {
	s.T.Helper()
	var got []string
	for i, id := range []identity.NodeID{server, guest} {
		p, err := s.TryOwner(id, session.Open{Device: s.portAt(socket).Device})
		if err == nil {
			p.Close()
			got = append(got, []string{"server", "guest"}[i])
		} else if !errors.Is(err, session.CodeRefused) {
			s.T.Fatal(err)
		}
	}
	isReported := !s.problem(problem.DeviceNeedsAllow, "port "+ttyAt(socket)).IsZero()
	if strings.Join(got, " ") != hosts || isReported != needsAllow {
		s.T.Errorf("the hosts %q may open it, and the status asks for a rule: %v; want %q and %v", got, isReported, hosts, needsAllow)
	}
}

func TestRestrictedStickArrivesClosed(t *testing.T) {
	atSite(t, "until the printed rule is added", nil, func(s *site) {
		s.moveLockHere()
		s.wantAdmitted(0, "", true)
		s.wantLimits("1s/", "")
		s.restart() // shed's entry is gone
		s.put(1, oldAdapter)
		s.wantAdmitted(1, "", true)

		s.rules = []profile.Rule{{Match: profile.Match{VID: "0403"}, Access: profile.AccessAll, Hold: time.Minute}}
		s.apply(false)
		s.wantAdmitted(1, "", true)

		rule := profile.Rule{Match: profile.MatchOf(stickAt(1, oldAdapter), false), Name: "lock", Hold: time.Minute}
		want := "`" + strings.TrimSuffix(strings.TrimPrefix(rule.YAML(), "- "), "}") + ", allow: [NODEIDS]}`"
		if got := s.problem(problem.DeviceNeedsAllow, "port "+ttyAt(1)).Next; !strings.Contains(got, want) {
			s.T.Errorf("the advice is %q, want %s", got, want)
		}
		rule.Allow = []identity.NodeID{server}
		s.rules = append([]profile.Rule{rule}, s.rules...)
		s.apply(false)
		s.wantAdmitted(1, "server", false)
		s.wantLimits("1s/", "")

		s.rules = nil
		s.apply(true)
		s.wantAdmitted(1, "server guest", false)
	})

	atSite(t, "a known stick, whose old host is noticed late", nil, func(s *site) {
		s.put(0, zigbeeStick)
		s.wantAdmitted(0, "server guest", false)
		s.seeLock(zigbeeStick, registry.StateAway, lockProtection)
		s.wantAdmitted(0, "", true)
	})

	atSite(t, "under a different name", nil, func(s *site) {
		s.seeLock(oldAdapter, registry.StateAway, registry.Protection{IsRestricted: true}) // as in an entry at its size limit
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "gate", profile.Choice{})
		s.wantAdmitted(0, "", true)
	})

	atSite(t, "and so does its replacement", nil, func(s *site) {
		s.moveLockHere()
		s.put(0, newAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.restart()
		s.wantAdmitted(0, "", true)
	})

	atSite(t, "when it comes back", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.wantAdmitted(0, "server guest", false)
		time.Sleep(time.Hour)
		s.put(0, "")
		s.seeLock(oldAdapter, registry.StateAvailable, lockProtection)
		s.restart()
		s.seeLock(oldAdapter, registry.StateAway, lockProtection)
		s.put(0, oldAdapter)
		s.wantAdmitted(0, "", true)
	})

	atSite(t, "while the configuration is lost", nil, func(s *site) {
		s.Update(profile.Policy{RulesLost: true, DefaultAccess: profile.AccessOnly})
		s.Plug(stickAt(0, oldAdapter))
		s.seeLock(oldAdapter, registry.StateAway, lockProtection)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.Publisher.UpdateOthers(nil)
		s.apply(false)
		s.wantAdmitted(0, "", true)
	})
}

func TestHarmlessArrivalsAreNotClosed(t *testing.T) {
	atSite(t, "the stick was open", nil, func(s *site) {
		s.seeLock(oldAdapter, registry.StateAway, registry.Protection{Record: 1})
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.wantAdmitted(0, "server guest", false)
		s.wantLimits("off/", "")
	})

	forModel := profile.Rule{Match: profile.Match{VID: "0403"}, Allow: []identity.NodeID{server}}
	atSite(t, "this host has a list", []profile.Rule{forModel}, func(s *site) {
		s.moveLockHere()
		s.wantAdmitted(0, "server", false)
	})

	prepared := profile.Rule{Match: profile.Match{Serial: oldAdapter}, Access: profile.AccessAll, MaxStale: -1}
	atSite(t, "this host's rule opens the stick", []profile.Rule{prepared}, func(s *site) {
		s.moveLockHere()
		s.wantAdmitted(0, "server guest", false)
		s.wantLimits("off/", "")
	})

	atSite(t, "a different stick has left", nil, func(s *site) {
		s.seeLock(newAdapter, registry.StateAway, lockProtection)
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.wantAdmitted(0, "server guest", false)
	})

	atSite(t, "the stick is established here", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.wantAdmitted(0, "server guest", false)
		time.Sleep(time.Minute)
		s.seeLock(oldAdapter, registry.StateAway, lockProtection)
		s.put(0, "")
		s.put(1, oldAdapter)
		s.wantAdmitted(1, "server guest", false)
		s.wantLimits("off/", "")
	})
}

func TestBroughtAgeLimits(t *testing.T) {
	slower := []profile.Rule{{Match: profile.Match{Serial: oldAdapter}, MaxStale: time.Minute}}
	for title, byRestart := range map[string]bool{"yield to an edit": false, "yield to a rule at a restart": true} {
		atSite(t, title, nil, func(s *site) {
			s.moveLockHere()
			s.restart()
			s.wantLimits("1s/", "")
			s.rules = slower
			s.apply(byRestart)
			s.wantLimits("1m0s/", "")
		})
	}

	atSite(t, "override a rule once a command has set them", nil, func(s *site) {
		s.moveLockHere()
		s.publish("lock", "", staleAfter(time.Second))
		s.rules = slower
		s.apply(false)
		s.wantLimits("1s/", "")
	})

	atSite(t, "can be cleared", nil, func(s *site) {
		s.moveLockHere()
		s.clear("max_stale", "1s")
		s.seeLock(oldAdapter, registry.StateAway, lockProtection)
		s.wantLimits("off/", "")
	})

	atSite(t, "apply only to commands, if they did", nil, func(s *site) {
		s.seeLock(oldAdapter, registry.StateAway, registry.Protection{Record: 1, MaxStaleToDevice: time.Second})
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.wantLimits("/1s", "")
	})

	atSite(t, "come with a name that a known stick adopts", nil, func(s *site) {
		s.seeLock(zigbeeStick, registry.StateAway, lockProtection)
		s.put(0, zigbeeStick)
		s.wantLimits("1s/", "")
	})
}
