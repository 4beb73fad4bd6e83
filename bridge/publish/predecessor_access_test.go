package publish_test

import (
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
)

// restrictedSite is a meterSite with an extra rule, which restricts every adapter that has been in USB port 3.
type restrictedSite struct {
	meterSite
	restrictions []publish.Restriction
}

var restrictingRule = profile.Rule{
	Match:     profile.Match{Port: "1-3"},
	Name:      "bench",
	Allow:     []identity.NodeID{{1}},
	AllowRead: []identity.NodeID{{2}},
}

func atRestrictedSite(t *testing.T, title string, rule profile.Rule, test func(*restrictedSite)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &restrictedSite{meterSite: meterSite{rule: rule}}
			s.Fixture = bridgetest.NewFixture(t, s.config())
			defer s.Close()
			test(s)
		})
	})
}

func (s *restrictedSite) config() publish.Config {
	config := s.meterSite.config()
	config.Policy.Rules = []profile.Rule{restrictingRule, s.rule}
	config.Restrictions = s.restrictions
	config.OnRestrictions = func(all []publish.Restriction) { s.restrictions = all }
	return config
}

// wantRestricted checks that name refers to the given adapter and has restrictingRule's allow lists, before and
// after a restart.
func (s *restrictedSite) wantRestricted(name, serial string) {
	s.T.Helper()
	allow, allowRead := restrictingRule.Allow[0].String(), restrictingRule.AllowRead[0].String()
	check := func(when string) {
		s.T.Helper()
		time.Sleep(time.Minute)
		ports := s.Publisher.Ports()
		at := slices.IndexFunc(ports, func(p client.SerialPort) bool { return p.Device == name && p.Hardware.Serial == serial })
		if at < 0 {
			s.T.Fatalf("%s the ports are %+v, want %s as %s", when, ports, serial, name)
		}
		if got := ports[at].Access; got.Allow != allow || got.AllowRead != allowRead {
			s.T.Errorf("%s the access to %s is %+v, want allow %s and allow_read %s", when, name, got, allow, allowRead)
		}
	}

	check("before a restart")
	s.RestartOwnerWith(s.config)
	check("after a restart")
}

// An adapter is restricted by a rule that matched it in the past. When its name passes to a different adapter,
// allow and allow_read must apply to that one too.
func TestRestrictionsStayWithName(t *testing.T) {
	byPort := profile.Rule{Match: profile.Match{Port: "1-1"}, Name: meterName}
	for title, before := range map[string][]string{"at once": {firstSerial}, "the old one first": {"", firstSerial}, "the new one first": {secondSerial}} {
		atRestrictedSite(t, "passed on, "+title, byPort, func(s *restrictedSite) {
			s.plug("", "", firstSerial)
			s.plug(firstSerial)
			s.wantRestricted(meterName, firstSerial)

			s.plug(before...)
			s.plug(secondSerial, firstSerial)
			s.wantRestricted(meterName, secondSerial)
		})
	}

	atRestrictedSite(t, "given back", meterRule, func(s *restrictedSite) {
		s.plug(firstSerial)
		s.plug(secondSerial)
		s.plug(secondSerial, "", firstSerial)
		s.plug(secondSerial, firstSerial)
		s.wantRestricted(meterName+"-2", firstSerial)

		s.choose(firstSerial)
		s.wantRestricted(meterName, firstSerial)
		s.wantRestricted(meterName+"-2", secondSerial)
	})
}
