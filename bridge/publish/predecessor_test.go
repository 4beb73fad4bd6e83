package publish_test

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/problem"
)

const (
	firstSerial  = "A53X7K"
	secondSerial = "B77Q2M"
	meterName    = "garage-meter"
)

var meterRule = profile.Rule{Match: profile.Match{VID: "0403"}, Name: "{{.Node}}-meter"}

// meterSite is a host with one rule for its meter. It keeps its state across restarts.
type meterSite struct {
	*bridgetest.Fixture
	rule    profile.Rule
	names   []publish.Named
	choices []profile.Choice
}

// atMeterSite runs a test on a site whose first adapter is in USB port 1.
func atMeterSite(t *testing.T, title string, rule profile.Rule, test func(*meterSite)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := &meterSite{rule: rule}
			s.Fixture = bridgetest.NewFixture(t, s.config())
			defer s.Close()
			s.plug(firstSerial)
			test(s)
		})
	})
}

func (s *meterSite) config() publish.Config {
	return publish.Config{
		Names:     s.names,
		Policy:    profile.Policy{Rules: []profile.Rule{s.rule}, Choices: s.choices},
		OnNames:   func(names []publish.Named) { s.names = names },
		OnChoices: func(choices []profile.Choice) { s.choices = choices },
	}
}

// plug puts adapters into the USB ports 1, 2 and so on, and waits a minute. "" leaves a port empty.
func (s *meterSite) plug(serials ...string) {
	var all []profile.Candidate
	for i, serial := range serials {
		if serial != "" {
			all = append(all, bridgetest.USB(fmt.Sprint("/dev/ttyNONE", i), "0403", "6001", serial, fmt.Sprint("1-", i+1)))
		}
	}
	s.Plug(all...)
	time.Sleep(time.Minute)
	synctest.Wait()
}

// mixUp gives the first adapter's USB port to a second one, and then plugs the first into the next port.
func (s *meterSite) mixUp() {
	s.plug(secondSerial)
	s.plug(secondSerial, firstSerial)
}

func (s *meterSite) publish(port string, choice profile.Choice) client.SerialPort {
	s.T.Helper()
	published, err := s.Publisher.Publish(s.Ctx, port, choice)
	if err != nil {
		s.T.Fatalf("publish %s: %v", port, err)
	}
	return published
}

func (s *meterSite) problems() []problem.Problem {
	return slices.DeleteFunc(s.Publisher.Diagnose(), func(p problem.Problem) bool { return p.Code != problem.DeviceReplaced })
}

// choose runs the publish command that the reported problem suggests for the given adapter.
func (s *meterSite) choose(serial string) client.SerialPort {
	s.T.Helper()
	command := regexp.MustCompile(serial + ", run `serialspan publish (\\S+) --name (\\S+)`").FindStringSubmatch(fmt.Sprint(s.problems()))
	if command == nil {
		s.T.Fatalf("the problems are %v, want a command for %s", s.problems(), serial)
	}
	return s.publish(command[1], profile.Choice{Name: command[2]})
}

// want checks the meter's adapter and its reported predecessor, before and after a restart.
func (s *meterSite) want(serial, predecessor string) {
	s.T.Helper()
	for _, when := range []string{"before a restart", "after a restart"} {
		time.Sleep(time.Minute)
		if d := s.Device(meterName); d.Hardware.Serial != serial || d.Predecessor.Serial != predecessor {
			s.T.Fatalf("%s the meter is %q with the predecessor %q, want %q and %q", when, d.Hardware.Serial, d.Predecessor.Serial, serial, predecessor)
		}
		if got := s.problems(); (len(got) > 0) != (predecessor != "") {
			s.T.Fatalf("%s the problems are %v, want one only for a predecessor, which is %q", when, got, predecessor)
		}
		s.RestartOwnerWith(s.config)
	}
}

// A replaced adapter is plugged in again next to its replacement. The new one keeps the name until the user runs
// one of the suggested commands. That clears the problem permanently, and both adapters stay published.
func TestEitherAdapterCanBeChosen(t *testing.T) {
	for _, name := range []string{meterRule.Name, meterName} {
		for chosen, other := range map[string]string{firstSerial: secondSerial, secondSerial: firstSerial} {
			atMeterSite(t, name+" "+chosen, profile.Rule{Match: meterRule.Match, Name: name}, func(s *meterSite) {
				s.plug(secondSerial)
				s.want(secondSerial, "")
				s.plug(secondSerial, firstSerial)
				s.want(secondSerial, firstSerial)

				s.choose(chosen)
				s.want(chosen, "")
				s.plug(other)
				s.plug(other, chosen)
				s.want(chosen, "")

				if got := s.Device(meterName + "-2").Hardware.Serial; got != other {
					s.T.Errorf("the second device is %q, want %s", got, other)
				}
				if got := s.Publisher.Problems(); len(got) > 0 || len(s.choices) > 0 {
					s.T.Errorf("the problems %q and the choices %v remain, want none", got, s.choices)
				}
			})
		}
	}
}

// The DeviceReplaced problem is also reported in less common cases, and following its advice resolves it.
func TestPredecessorIsReported(t *testing.T) {
	atMeterSite(t, "after many adapters were tried", meterRule, func(s *meterSite) {
		for i := range 12 {
			s.plug(fmt.Sprint("SPARE", i))
		}
		s.mixUp()
		s.want(secondSerial, firstSerial)
	})

	atMeterSite(t, "commands that do not decide", meterRule, func(s *meterSite) {
		s.mixUp()
		s.publish(meterName, profile.Choice{Options: profile.Options{MaxStale: time.Second}})
		_, err := s.Publisher.Publish(s.Ctx, meterName+"-2", profile.Choice{Name: meterName, Options: profile.Options{Standby: true}})
		if !errors.Is(err, client.Invalid) {
			s.T.Errorf("a command with a bad option gives %v, want Invalid", err)
		}
		s.want(secondSerial, firstSerial)

		port := s.choose(firstSerial)
		want := client.PortChanges{OldName: meterName + "-2", OtherRenamed: meterName + "-2", InheritedValues: "max_stale: 1s"}
		if port.StaleLimits.MaxStale.Value != "1s" || port.Changes != want {
			s.T.Errorf("the meter has %v and the changes %+v, want max_stale 1s and %+v", port.StaleLimits, port.Changes, want)
		}
	})

	byPort := profile.Rule{Match: profile.Match{Port: "1-1"}, Name: meterName}
	for title, before := range map[string][]string{"at once": {firstSerial}, "the old one first": {"", firstSerial}, "the new one first": {secondSerial}} {
		atMeterSite(t, "a rule for a USB port, "+title, byPort, func(s *meterSite) {
			s.plug(before...)
			s.plug(secondSerial, firstSerial)
			s.want(secondSerial, firstSerial)

			s.rule.Match = profile.Match{Serial: firstSerial}
			if got := s.problems()[0].Next; !strings.Contains(got, s.rule.Match.YAML()) {
				s.T.Errorf("the advice is %q, want the match %s", got, s.rule.Match.YAML())
			}
			s.Update(profile.Policy{Rules: []profile.Rule{s.rule}})
			s.want(firstSerial, "")
		})
	}
}

// TestPredecessorIsNotReported: there is no problem if the user has moved the name, or if a serial number
// does not identify its adapter.
func TestPredecessorIsNotReported(t *testing.T) {
	atMeterSite(t, "moved by a command", meterRule, func(s *meterSite) {
		s.plug("", secondSerial)
		s.publish(meterName+"-2", profile.Choice{Name: meterName})
		s.plug(firstSerial, secondSerial)
		s.want(secondSerial, "")
	})

	atMeterSite(t, "confirmed in advance", meterRule, func(s *meterSite) {
		s.plug(secondSerial)
		s.publish(meterName, profile.Choice{Name: meterName})
		s.plug(secondSerial, firstSerial)
		s.want(secondSerial, "")
	})

	atMeterSite(t, "moved by an edit", profile.Rule{Match: profile.Match{Port: "1-1"}, Name: meterName}, func(s *meterSite) {
		s.plug(firstSerial, secondSerial)
		s.rule.Match.Port = "1-2"
		s.Update(profile.Policy{Rules: []profile.Rule{s.rule}})
		s.want(secondSerial, "")
	})

	atMeterSite(t, "confirmed by an edit", meterRule, func(s *meterSite) {
		s.mixUp()
		s.rule.Match.Serial = secondSerial
		s.Update(profile.Policy{Rules: []profile.Rule{s.rule}})
		s.want(secondSerial, "")
	})

	atMeterSite(t, "a clone's serial number", meterRule, func(s *meterSite) {
		s.plug("A50285BI")
		s.plug("A50285BI", firstSerial)
		s.want("A50285BI", "")
	})
}

func staleAfter(limit time.Duration) profile.Choice {
	return profile.Choice{Options: profile.Options{MaxStale: limit}}
}

// wantLimit checks the max_stale of a device, and returns its port.
func (s *meterSite) wantLimit(name, want string) client.SerialPort {
	s.T.Helper()
	time.Sleep(time.Minute)
	ports := s.Publisher.Ports()
	at := slices.IndexFunc(ports, func(p client.SerialPort) bool { return p.Device == name })
	if at < 0 || ports[at].StaleLimits.MaxStale.Value != want {
		s.T.Fatalf("the ports are %+v, want %s with max_stale %s", ports, name, want)
	}
	return ports[at]
}

// When publish adds an option to a port that has a rule, it advises editing that rule. Putting the option in a
// second, shadowed rule must not remove it from the device.
func TestOptionMovesIntoRule(t *testing.T) {
	atMeterSite(t, "max_stale", meterRule, func(s *meterSite) {
		port := s.publish(meterName, staleAfter(time.Second))
		if want := (client.RuleEdit{Rule: "devices.rules[0]", Keys: "max_stale: 1s"}); port.Rule == "" || port.RuleEdit != want {
			s.T.Errorf("the advice is %q and %v, want a rule and %v", port.Rule, port.RuleEdit, want)
		}

		shadowed := profile.Rule{Match: profile.MatchOf(port.Candidate, false), MaxStale: time.Second}
		s.Update(profile.Policy{Rules: []profile.Rule{s.rule, shadowed}})
		s.wantLimit(meterName, "1s")

		s.rule.MaxStale = time.Second
		s.Update(profile.Policy{Rules: []profile.Rule{s.rule}})
		if got := s.wantLimit(meterName, "1s"); got.RuleEdit != (client.RuleEdit{}) || !got.IsConfigured {
			s.T.Errorf("after the edit the port is %+v, want it configured and no edit", got)
		}
	})
}

// TestOptionsStayWithName moves a name between two plugged-in adapters. Each name must keep its own options.
func TestOptionsStayWithName(t *testing.T) {
	for _, other := range []string{meterName + "-2", "pump"} {
		atMeterSite(t, "given back by "+other, meterRule, func(s *meterSite) {
			s.mixUp()
			s.publish(meterName+"-2", staleAfter(5*time.Second))
			if other == "pump" {
				s.publish(meterName+"-2", profile.Choice{Name: other})
			}

			s.choose(firstSerial)
			s.want(firstSerial, "")
			s.wantLimit(meterName, "off")
			s.wantLimit(other, "5s")
		})
	}

	byPort := profile.Rule{Match: profile.Match{Port: "1-1"}, Name: meterRule.Name}
	for title, before := range map[string][]string{"at once": {firstSerial}, "the old one first": {"", firstSerial}, "the new one first": {secondSerial}} {
		atMeterSite(t, "a rule for a USB port, "+title, byPort, func(s *meterSite) {
			s.publish(meterName, staleAfter(time.Second))
			s.plug(before...)
			s.plug(secondSerial, firstSerial)
			s.want(secondSerial, firstSerial)
			s.wantLimit(meterName, "1s")
		})
	}
}
