package publish_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const defaultName = "garage-serial"

var boilerOptions = profile.Choice{Line: lineAt(9600), Options: profile.Options{Protocol: profile.ProtocolModbus, MaxStale: time.Second}}

const boilerLosses = "protocol is off instead of modbus, and line is 115200n81 instead of 9600e71"

// While a renamed adapter is plugged in, its earlier name passes on only max_stale and the restrictions.
func TestRenamedAdapterIsNotReplaced(t *testing.T) {
	ofOld := []profile.Rule{{Match: profile.Match{Serial: oldAdapter}, Allow: []identity.NodeID{server}}}
	nothing := func(*site) {}
	for title, test := range map[string]struct {
		name          string // "" for the default name
		before, after func(*site)
		losses        string
	}{
		"a default name":               {"", nothing, nothing, ""},
		"a restart in between":         {"", nothing, (*site).restart, ""},
		"it has moved":                 {"", nothing, func(s *site) { s.put(2, oldAdapter) }, ""},
		"it was unplugged for a while": {"", nothing, func(s *site) { s.put(0, ""); s.restart(); s.put(0, oldAdapter) }, ""},
		"it was replaced": {
			"", nothing, func(s *site) { s.put(0, "SPARE789"); s.publish(ttyAt(0), "boiler", profile.Choice{}); s.restart() }, "",
		},
		"a chosen name":  {"meter", nothing, nothing, boilerLosses},
		"an opened name": {"", func(s *site) { s.openOnce(defaultName) }, nothing, boilerLosses},
	} {
		atSite(t, title, ofOld, func(s *site) {
			s.put(0, oldAdapter)
			name := s.publish(ttyAt(0), test.name, boilerOptions).Device
			test.before(s)
			s.publish(name, "boiler", profile.Choice{})
			test.after(s)

			s.put(1, newAdapter)
			port := s.publish(ttyAt(1), test.name, profile.Choice{})
			if want := "max_stale: 1s, allow: " + server.String(); port.Changes.InheritedValues != want || port.Settings.Protocol.Value != "" {
				s.T.Errorf("it inherits %q and has the protocol %q, want %q and none", port.Changes.InheritedValues, port.Settings.Protocol.Value, want)
			}
			s.want(name, "NEW456 115200n81 1s", test.losses)
			s.wantAllowed(name, server)
		})
	}

	atSite(t, "it was unpublished", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "", boilerOptions)
		s.publish(defaultName, "boiler", profile.Choice{})
		s.unpublish("boiler")
		s.restart()
		s.put(1, newAdapter)
		s.publish(ttyAt(1), "", profile.Choice{})
		s.want(defaultName, "NEW456 115200n81 1s", "")
	})

	ofFirstPort := []profile.Rule{boilerOptions.Over(profile.Rule{Match: profile.Match{Port: "1-0"}, Name: "meter"})}
	atSite(t, "it has left the rule that named it", ofFirstPort, func(s *site) {
		s.put(0, oldAdapter)
		s.put(2, oldAdapter)
		s.restart()
		s.publish(ttyAt(2), "boiler", profile.Choice{})
		s.put(1, newAdapter)
		s.publish(ttyAt(1), "meter", profile.Choice{Options: profile.Options{MaxStale: time.Second}})
		s.want("meter", "NEW456 115200n81 1s", boilerLosses)
	})

	atSite(t, "it has kept its default name under a new profile", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "", boilerOptions)
		s.custom = []profile.Profile{{Name: "heat", Kind: "meter", Matches: []profile.Match{{VID: "0403", PID: "6001"}}}}
		s.apply(false)
		s.publish(defaultName, "boiler", profile.Choice{})
		s.put(1, newAdapter)
		s.publish(ttyAt(1), "", profile.Choice{Kind: profile.KindSerial})
		s.want(defaultName, "NEW456 115200n81 1s", "")
	})

	atSite(t, "it gets its name back", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "meter", boilerOptions)
		s.publish("meter", "boiler", profile.Choice{})
		s.publish("boiler", "meter", profile.Choice{})
		s.want("meter", "OLD123 9600e71 1s", "")
	})

	atSite(t, "a rule is prepared for the next adapter", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", lockOptions)
		s.publish("lock", "old", profile.Choice{})
		s.rules = []profile.Rule{{Match: profile.Match{Serial: newAdapter}, Name: "lock", Line: lineAt(2400)}}
		s.apply(false)
		s.put(1, newAdapter)
		s.want("lock", "NEW456 2400e71 1s", "")
	})

	for title, appearsLate := range map[string]bool{"it appears late after a start": true, "it was pulled while the host was off": false} {
		atSite(t, title, []profile.Rule{{Match: profile.Match{VID: "0403"}}}, func(s *site) {
			s.put(0, oldAdapter)
			s.publish(ttyAt(0), "", boilerOptions)
			s.publish(defaultName, "boiler", profile.Choice{})

			s.RestartOwnerWith(s.configWithOnly(stickAt(1, newAdapter)))
			time.Sleep(5 * time.Second)
			want := "NEW456 9600e71 1s"
			if appearsLate {
				s.put(1, newAdapter) // lists both adapters
				want = "NEW456 115200n81 1s"
			}
			s.settle()
			s.want(defaultName, want, "")
		})
	}
}

// An age limit passes on even if it comes from a kind or a profile, instead of from max_stale.
func TestImpliedLimitOfARenamedAdapter(t *testing.T) {
	for title, options := range map[string]profile.Choice{
		"a kind":           {Kind: "zigbee"},
		"a Zigbee profile": {Options: profile.Options{Profile: "conbee-2"}},
		"a profile":        {Options: profile.Options{Profile: radioProfile.Name}},
	} {
		atSite(t, title, nil, func(s *site) {
			s.put(0, oldAdapter)
			s.publish(ttyAt(0), "lock", options)
			was := s.Device("lock").Protection.MaxStaleToDevice
			s.publish("lock", "old", profile.Choice{})

			s.put(1, newAdapter)
			s.publish(ttyAt(1), "lock", profile.Choice{})
			if got := s.Device("lock").Protection.MaxStaleToDevice; got == 0 || got > was {
				s.T.Errorf("the limit for commands has changed from %v to %v, want one that is no longer", was, got)
			}
		})
	}
}

func TestInheritedValuesAreNamed(t *testing.T) {
	const values = "line: 9600e71, protocol: modbus, max_stale: 1s"

	atSite(t, "by publish, without the command's own", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", boilerOptions)
		s.put(0, newAdapter)
		if got, want := s.publish(ttyAt(0), "lock", staleAfter(time.Second)).Changes.InheritedValues, "line: 9600e71, protocol: modbus"; got != want {
			s.T.Errorf("the replacement inherits %q, want %q", got, want)
		}
		if got := s.publish("lock", "door", profile.Choice{}).Changes.InheritedValues; got != "" {
			s.T.Errorf("a later rename inherits %q, want nothing", got)
		}
	})

	atSite(t, "for a gateway", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", boilerOptions)
		s.put(0, "")
		if got := s.publish("rfc2217://127.0.0.1:1", "lock", profile.Choice{}).Changes.InheritedValues; got != values {
			s.T.Errorf("the gateway inherits %q, want %q", got, values)
		}
	})

	atSite(t, "in the log, once", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", boilerOptions)
		s.put(0, newAdapter)
		s.restart()
		if got := strings.Count(s.Logs(), values); got != 1 {
			s.T.Errorf("the log has %q %d times, want once", values, got)
		}
	})
}

// Only a built-in radio profile's value may be replaced by that of another, and no advice has the old model's line.
func TestRadioIsReplacedByAnotherModel(t *testing.T) {
	const (
		skyConnect, zbt2, dongleP, dongleE = "SKY7Q1", "ZBT7Q2", "SOP7Q3", "SOE7Q4"
		lostLine                           = "line is 460800n81/rtscts instead of 115200n81/rtscts"
	)
	builtIn := zigbeeProfiles()[slices.IndexFunc(zigbeeProfiles(), func(p profile.Profile) bool { return p.Name == "skyconnect" })]
	custom := builtIn
	custom.IsBuiltIn = false
	customWiring := profile.Profile{Name: "mine", Kind: "thread", Matches: []profile.Match{{VID: "0403"}}, Line: lineAt(2400)}
	ofSky := func(r profile.Rule) []profile.Rule {
		r.Match.Serial = skyConnect
		return []profile.Rule{r, {Match: profile.Match{Port: "1-0"}, Name: "mesh"}}
	}

	for title, test := range map[string]struct {
		was, now string
		rules    []profile.Rule
		custom   []profile.Profile
		options  profile.Choice
		losses   string
	}{
		"a faster model":           {was: skyConnect, now: zbt2},
		"one without flow control": {was: skyConnect, now: dongleE},
		"one with a longer limit":  {was: dongleP, now: dongleE},
		"one that is given a kind": {was: zbt2, now: newAdapter, options: profile.Choice{Kind: "zigbee"}},
		"a line from a rule":       {was: skyConnect, now: zbt2, rules: ofSky(profile.Rule{Name: "mesh", Line: builtIn.Line}), losses: lostLine},
		"a limit from a rule": {
			was: skyConnect, now: zbt2, rules: ofSky(profile.Rule{Name: "mesh", MaxStale: time.Second}),
			losses: "max_stale is off instead of 1s, and max_stale_to_device is 9s instead of 1s",
		},
		"a custom profile": {was: skyConnect, now: zbt2, custom: []profile.Profile{custom}, losses: lostLine},
		"a custom profile's wiring": {
			was: oldAdapter, now: zbt2, custom: []profile.Profile{customWiring}, options: profile.Choice{Kind: "zigbee"},
			losses: "line is 460800n81/rtscts instead of 2400e71",
		},
		"an unknown stick": {was: zbt2, now: newAdapter, losses: "max_stale_to_device is off instead of 9s, and line is 115200n81 instead of 460800n81/rtscts"},
	} {
		rules := test.rules
		if rules == nil {
			rules = []profile.Rule{{Match: profile.Match{Port: "1-0"}, Name: "mesh"}}
		}
		atSite(t, title, rules, func(s *site) {
			s.custom = test.custom
			s.put(0, test.was)
			oldLine := s.publish("mesh", "", test.options).Settings.Line.Value
			before := s.Device("mesh").Protection
			s.restart()
			s.put(0, test.now)

			reported := s.weakened("mesh")
			if _, got, _ := strings.Cut(reported.Cause, ": "); got != test.losses || strings.Contains(reported.Next, oldLine) {
				s.T.Errorf("the problem is %q, want the losses %q, and advice without %s", reported, test.losses, oldLine)
			}
			if isUnknownStick := test.now == newAdapter && test.losses != ""; isUnknownStick != strings.Contains(reported.Next, "--kind zigbee") {
				s.T.Errorf("the advice is %q, want --kind only for a stick that is no longer known as a radio", reported.Next)
			}
			if got := publish.LossText(s.Device("mesh").Protection.LossesSince(before)); got != test.losses {
				s.T.Errorf("a consumer finds the losses %q, want %q", got, test.losses)
			}
		})
	}
}

// configWithOnly is like site.config, but also changes what is plugged in while the agent is stopped.
func (s *site) configWithOnly(c profile.Candidate) func() publish.Config {
	return func() publish.Config {
		s.Plug(c)
		return s.config()
	}
}

// openOnce lets a program on the host "server" open a device for writing.
func (s *site) openOnce(name string) {
	peer, err := s.TryOwner(server, session.Open{Device: name})
	if err != nil {
		s.T.Fatalf("open %s: %v", name, err)
	}
	s.settle()
	peer.Close()
	s.settle()
}
