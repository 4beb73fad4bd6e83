package publish_test

import (
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

const oldAdapter, newAdapter = "OLD123", "NEW456"

var (
	server, guest = identity.NodeID{1}, identity.NodeID{2}
	lockAtPort    = profile.Rule{Match: profile.Match{Port: "1-0"}, Name: "lock"}
	lockOptions   = profile.Choice{Line: lineAt(9600), Options: profile.Options{MaxStale: time.Second}}
)

func atSite(t *testing.T, title string, rules []profile.Rule, test func(*site)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			s := newSite(t, slices.Clone(rules)...)
			defer s.Close()
			test(s)
		})
	})
}

func (s *site) publish(port, name string, options profile.Choice) client.SerialPort {
	s.T.Helper()
	options.Name = name
	published, err := s.Publisher.Publish(s.Ctx, port, options)
	if err != nil {
		s.T.Fatalf("publish %s: %v", port, err)
	}
	s.settle()
	return published
}

func (s *site) unpublish(port string) {
	s.T.Helper()
	if _, err := s.Publisher.Unpublish(s.Ctx, port); err != nil {
		s.T.Fatalf("unpublish %s: %v", port, err)
	}
}

// want checks a device's serial number, line and max_stale, and its reported losses, before and after a restart.
func (s *site) want(name, settings, losses string) {
	s.T.Helper()
	for _, when := range []string{"before", "after"} {
		p := s.portNamed(name)
		_, reported, _ := strings.Cut(s.weakened(name).Cause, ": ")
		if got := strings.Join([]string{p.Hardware.Serial, p.Settings.Line.Value, p.StaleLimits.MaxStale.Value}, " "); got != settings || reported != losses {
			s.T.Fatalf("%s a restart, %s is %q with the losses %q, want %q and %q", when, name, got, reported, settings, losses)
		}
		s.restart()
	}
}

func (s *site) wantAllowed(name string, hosts ...identity.NodeID) {
	s.T.Helper()
	for _, host := range []identity.NodeID{server, guest} {
		if got, want := s.Publisher.Allows(name, host), slices.Contains(hosts, host); got != want {
			s.T.Errorf("host %d may open %s: %v, want %v", host[0], name, got, want)
		}
	}
}

// The new adapter gets the name's options, wherever the old one has gone.
func TestNameKeepsOptions(t *testing.T) {
	for title, leave := range map[string]func(*site){
		"pulled":           func(s *site) { s.put(0, "") },
		"moved, restarted": func(s *site) { s.put(1, oldAdapter); s.restart() },
		"tried elsewhere":  func(s *site) { s.put(1, oldAdapter); s.put(1, "") },
		"renamed, pulled":  func(s *site) { s.publish("lock", "old", profile.Choice{}); s.put(0, "") },
		"choices lost":     func(s *site) { delete(s.disk, "choices"); s.restart() },
		"a known spare":    func(s *site) { s.put(2, newAdapter); s.publish(ttyAt(2), "", profile.Choice{}) },
	} {
		atSite(t, title, []profile.Rule{lockAtPort}, func(s *site) {
			s.put(0, oldAdapter)
			s.publish("lock", "", lockOptions)
			leave(s)
			s.put(0, newAdapter)
			s.want("lock", "NEW456 9600e71 1s", "")
		})
	}

	atSite(t, "the rule is edited first", []profile.Rule{{Match: profile.Match{Serial: oldAdapter}, Name: "lock"}}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", lockOptions)
		s.put(0, "")
		s.rules[0].Match.Serial = newAdapter
		s.apply(false)
		s.put(0, newAdapter)
		s.want("lock", "NEW456 9600e71 1s", "")
		if got := s.Published(); len(got) != 1 {
			s.T.Errorf("the devices are %q, want the old adapter forgotten", got)
		}
	})

	atSite(t, "choices lost under a tty rule", []profile.Rule{{Match: profile.Match{Path: ttyAt(0)}, Name: "lock"}}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", lockOptions)
		delete(s.disk, "choices")
		s.restart()
		s.want("lock", "OLD123 9600e71 1s", "")
	})

	atSite(t, "the command and the adapter's own options come first", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, newAdapter)
		s.publish(ttyAt(0), "lock", lockOptions)
		s.publish(ttyAt(1), "spare", staleAfter(5*time.Second))
		s.publish("lock", "old", profile.Choice{})
		s.put(0, "")
		if changes := s.publish("spare", "lock", profile.Choice{}).Changes; !changes.Inherited {
			s.T.Errorf("the changes are %+v, want Inherited", changes)
		}
		s.want("lock", "NEW456 9600e71 5s", "max_stale is 5s instead of 1s")
		s.put(0, oldAdapter)
		s.want("old", "OLD123 9600e71 1s", "")
	})

	atSite(t, "a gateway gets a new address", nil, func(s *site) {
		s.publish("tcp://127.0.0.1:1", "lock", staleAfter(time.Second))
		s.publish("lock", "old", profile.Choice{})
		s.unpublish("old")
		s.publish("tcp://127.0.0.1:2", "lock", profile.Choice{})
		s.want("lock", "  1s", "")
	})

	atSite(t, "a gateway gets a new scheme, as advised", nil, func(s *site) {
		s.publish("tcp://127.0.0.1:1", "lock", staleAfter(time.Second))
		_, err := s.Publisher.Publish(s.Ctx, "rfc2217://127.0.0.1:1", profile.Choice{Name: "lock"})
		if err == nil || !strings.Contains(err.Error(), "`serialspan publish lock --name OTHER` and `serialspan unpublish OTHER`") {
			s.T.Fatalf("the error is %v, want advice that keeps the options", err)
		}
		s.publish("lock", "OTHER", profile.Choice{})
		s.unpublish("OTHER")
		s.publish("rfc2217://127.0.0.1:1", "lock", profile.Choice{})
		s.want("lock", " 115200n81 1s", "")
	})

	atSite(t, "a raw gateway replaces an adapter with line settings", nil, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", lockOptions)
		s.put(0, "")
		s.publish("tcp://127.0.0.1:1", "lock", profile.Choice{})
		s.want("lock", "  1s", "")
	})
}

func TestOptionsThatAreNotInherited(t *testing.T) {
	atSite(t, "after unpublish", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", lockOptions)
		s.unpublish("lock")
		s.put(0, newAdapter)
		s.want("lock", "NEW456 115200n81 off", "")
	})

	atSite(t, "through a name that nobody has used", []profile.Rule{lockAtPort, {Match: profile.Match{VID: "0403"}}}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", lockOptions)
		s.put(1, oldAdapter)
		s.want("garage-serial", "OLD123 9600e71 1s", "")
		s.put(0, oldAdapter)
		s.put(1, newAdapter)
		s.want("garage-serial", "NEW456 115200n81 off", "")
	})

	byTTY := []profile.Rule{{Match: profile.Match{Path: ttyAt(0)}, Name: "lock"}, {Match: profile.Match{Path: ttyAt(1)}, Name: "door"}}
	atSite(t, "by renumbered ttys", byTTY, func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, newAdapter)
		s.publish("lock", "", staleAfter(time.Second))
		s.publish("door", "", profile.Choice{Line: lineAt(2400)})

		s.put(0, newAdapter)
		s.put(1, oldAdapter)
		s.want("lock", "NEW456 2400e71 off", "max_stale is off instead of 1s, and line is 2400e71 instead of 115200n81")

		s.put(0, oldAdapter)
		s.put(1, newAdapter)
		s.want("lock", "OLD123 115200n81 1s", "")
		if got := s.portNamed("door").StaleLimits.MaxStale.Value; got != "off" {
			s.T.Errorf("door has max_stale %s, want off", got)
		}
	})
}

func TestNameKeepsRestrictions(t *testing.T) {
	ofOld := []profile.Rule{{Match: profile.Match{Serial: oldAdapter}, Allow: []identity.NodeID{server}}}
	renameAndReplace := func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, newAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.publish("lock", "old", profile.Choice{})
		s.restart()
		s.publish(ttyAt(1), "lock", profile.Choice{})
		s.wantAllowed("lock", server)
		s.wantAllowed("old", server)
	}

	atSite(t, "and follows a revocation", ofOld, func(s *site) {
		renameAndReplace(s)
		s.rules[0].Allow = []identity.NodeID{guest}
		s.apply(true)
		s.wantAllowed("lock", guest)
	})

	atSite(t, "until the rule loses its allow", ofOld, func(s *site) {
		renameAndReplace(s)
		s.rules[0].Allow = nil
		s.apply(false)
		s.wantAllowed("lock", server, guest)
	})

	atSite(t, "until the stick has a rule of its own", ofOld, func(s *site) {
		renameAndReplace(s)
		s.rules = append(s.rules, profile.Rule{Match: profile.Match{Serial: newAdapter}, Access: profile.AccessAll})
		s.apply(false)
		s.wantAllowed("lock", server, guest)
		s.wantAllowed("old", server)
	})

	door := profile.Rule{Match: profile.Match{Port: "1-2"}, Name: "door", Allow: []identity.NodeID{server}}
	for title, isLost := range map[string]bool{"from an earlier rule": false, "although the saved restrictions are lost": true} {
		atSite(t, title, []profile.Rule{lockAtPort, door}, func(s *site) {
			s.put(2, oldAdapter)
			s.put(0, oldAdapter)
			s.put(2, oldAdapter)
			s.RestartOwnerWith(func() publish.Config {
				config := s.config()
				if isLost {
					config.Restrictions, config.RestrictionsLost = nil, true
				}
				return config
			})
			s.put(0, newAdapter)
			s.wantAllowed("lock", server)
		})
	}

	atSite(t, "but not those that the old adapter gets later", []profile.Rule{lockAtPort, door}, func(s *site) {
		s.put(0, oldAdapter)
		s.put(2, oldAdapter)
		s.put(0, newAdapter)
		s.wantAllowed("lock", server, guest)
	})
}

// A rule for a USB port moves the name while the agent restarts in between.
func TestPredecessorSurvivesRestart(t *testing.T) {
	atSite(t, "", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, oldAdapter)
		s.restart()
		s.put(0, newAdapter)
		if s.problem(problem.DeviceReplaced, "device lock").IsZero() {
			s.T.Errorf("the problems are %q, want %s", s.Publisher.Problems(), problem.DeviceReplaced)
		}
	})
}

var limitsAtPort = []profile.Rule{{Match: profile.Match{Port: "1-0"}, Line: lineAt(9600), MaxStale: time.Second}}

const bothLosses = "max_stale is off instead of 1s, and line is 115200n81 instead of 9600e71"

// leaveRule publishes lock under limitsAtPort, and moves it to a port without a rule.
func (s *site) leaveRule() {
	s.put(0, oldAdapter)
	s.publish(ttyAt(0), "lock", profile.Choice{})
	s.put(1, oldAdapter)
	s.want("lock", "OLD123 115200n81 off", bothLosses)
}

func TestLossIsReportedUntilResolved(t *testing.T) {
	atSite(t, "restored as advised", limitsAtPort, func(s *site) {
		s.leaveRule()
		commands := regexp.MustCompile("`serialspan publish lock --max-stale (\\S+) --line (\\S+)`")
		flags := commands.FindStringSubmatch(s.weakened("lock").Next)
		if flags == nil {
			s.T.Fatalf("the advice is %q, want a command that restores both settings", s.weakened("lock").Next)
		}
		var choice profile.Choice
		choice.Options.MaxStale, _ = time.ParseDuration(flags[1])
		_ = choice.Line.UnmarshalText([]byte(flags[2]))
		s.publish("lock", "", choice)
		s.want("lock", "OLD123 9600e71 1s", "")
	})

	atSite(t, "accepted", limitsAtPort, func(s *site) {
		s.leaveRule()
		if err := s.Publisher.AcceptProtection(s.Ctx, "lock"); err != nil {
			s.T.Fatal(err)
		}
		s.want("lock", "OLD123 115200n81 off", "")
	})

	atSite(t, "moved back", limitsAtPort, func(s *site) {
		s.leaveRule()
		s.put(0, oldAdapter)
		s.want("lock", "OLD123 9600e71 1s", "")
	})

	atSite(t, "a command settles only the setting that it names", limitsAtPort, func(s *site) {
		s.leaveRule()
		s.publish("lock", "lock", profile.Choice{Options: profile.Options{Hold: time.Minute}})
		s.want("lock", "OLD123 115200n81 off", bothLosses)
		s.publish("lock", "", staleAfter(-1))
		s.want("lock", "OLD123 115200n81 off", "line is 115200n81 instead of 9600e71")
	})

	generated := []profile.Rule{limitsAtPort[0], {Match: profile.Match{VID: "0403"}}}
	atSite(t, "a default name on a host without commands", generated, func(s *site) {
		s.put(0, oldAdapter)
		s.put(1, oldAdapter)
		s.want("garage-serial", "OLD123 115200n81 off", bothLosses)
	})

	atSite(t, "a profile's limit", nil, func(s *site) {
		s.put(0, radioSerial)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.put(0, newAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.want("lock", "NEW456 115200n81 off", "max_stale is off instead of 1.5s")
	})
}

// An edit raises a problem only if it does not name the setting that gets weaker.
func TestEditsAndLosses(t *testing.T) {
	for title, test := range map[string]struct {
		edit             func(*site)
		settings, losses string
	}{
		"a longer limit":    {func(s *site) { s.rules[0].MaxStale = time.Minute }, "9600e71 1m0s", ""},
		"a deleted key":     {func(s *site) { s.rules[0].MaxStale = 0 }, "9600e71 off", ""},
		"a deleted rule":    {func(s *site) { s.rules = nil }, "115200n81 off", ""},
		"a mistyped match":  {func(s *site) { s.rules[0].Match.Port = "1-00" }, "115200n81 off", bothLosses},
		"a match and a key": {func(s *site) { s.rules[0].Match, s.rules[0].MaxStale = profile.Match{VID: "0403"}, 0 }, "9600e71 off", ""},
		"an earlier rule": {
			func(s *site) {
				s.rules = slices.Insert(s.rules, 0, profile.Rule{Match: profile.Match{VID: "0403"}, Line: lineAt(2400)})
			},
			"2400e71 off", "max_stale is off instead of 1s",
		},
	} {
		for _, byRestart := range []bool{false, true} {
			atSite(t, title, limitsAtPort, func(s *site) {
				s.put(0, oldAdapter)
				s.publish(ttyAt(0), "lock", profile.Choice{})
				test.edit(s)
				s.apply(byRestart)
				s.want("lock", "OLD123 "+test.settings, test.losses)
			})
		}
	}

	mistyped := []profile.Rule{{Match: profile.Match{Serial: "OLD12"}, Line: lineAt(9600)}, {Match: profile.Match{Port: "1-1"}, Line: lineAt(2400)}}
	atSite(t, "a corrected match replaces only the default line", mistyped, func(s *site) {
		s.put(0, oldAdapter)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.rules[0].Match.Serial = oldAdapter
		s.apply(false)
		s.want("lock", "OLD123 9600e71 off", "")

		s.rules[0].Match.Serial, s.rules[1].Match.Port = "OLD12", "1-0"
		s.apply(false)
		s.want("lock", "OLD123 2400e71 off", "line is 2400e71 instead of 9600e71")
	})

	atSite(t, "a rule for the next adapter", nil, func(s *site) {
		s.put(0, radioSerial)
		s.publish(ttyAt(0), "lock", profile.Choice{})
		s.put(0, "")
		s.rules = []profile.Rule{{Match: profile.Match{Serial: newAdapter}, Name: "lock", Line: lineAt(2400), MaxStale: 5 * time.Second}}
		s.apply(false)
		s.put(0, newAdapter)
		s.want("lock", "NEW456 2400e71 5s", "")
	})
}

// Older releases neither read nor write the records.
func TestRecordsAndOlderReleases(t *testing.T) {
	atSite(t, "an upgrade seeds them", []profile.Rule{lockAtPort}, func(s *site) {
		s.put(0, oldAdapter)
		s.publish("lock", "", lockOptions)
		s.put(0, "")
		delete(s.disk, "records")
		s.restart()
		s.put(0, newAdapter)
		s.want("lock", "NEW456 9600e71 1s", "")

		delete(s.disk, "records")
		s.restart()
		s.want("lock", "NEW456 9600e71 1s", "") // the inherited options are in the older files
	})

	for title, change := range map[string]func(*site){
		"its options are cleared": func(s *site) { s.unpublish("lock") },
		"it has a new adapter":    func(s *site) { s.unpublish("lock"); s.put(0, newAdapter) },
	} {
		atSite(t, "outdated after a downgrade: "+title, []profile.Rule{lockAtPort}, func(s *site) {
			s.put(0, oldAdapter)
			s.publish("lock", "", lockOptions)
			before := maps.Clone(s.disk)
			change(s)
			s.settle()
			s.disk["records"] = before["records"]
			s.restart()
			s.want("lock", s.sockets[0]+" 115200n81 off", "")
		})
	}
}

// The registry entry has the effective protection, and the same Record as long as the state lasts.
func TestProtectionIsPublished(t *testing.T) {
	atSite(t, "", []profile.Rule{{Match: profile.Match{Port: "1-0"}, Name: "lock", Allow: []identity.NodeID{server}}}, func(s *site) {
		s.put(0, radioSerial)
		first := s.Device("lock").Protection
		if !first.IsKnown() || !first.IsRestricted || first.MaxStaleToDevice != radioProfile.MaxStale || first.Line != "115200n81" {
			s.T.Errorf("the protection is %+v, want the rule's restriction, the profile's limit and the default line", first)
		}

		s.restart()
		if got := s.Device("lock").Protection; got != first {
			s.T.Errorf("after a restart the protection is %+v, want %+v", got, first)
		}

		backup := maps.Clone(s.disk)
		s.publish("lock", "", staleAfter(time.Second))
		if got := s.Device("lock").Protection.Revision; got <= first.Revision {
			s.T.Errorf("after a change the revision is %d, want more than %d", got, first.Revision)
		}
		s.disk = backup
		s.restart()
		if got := s.Device("lock").Protection; got != first {
			s.T.Errorf("after a restore the protection is %+v, want %+v", got, first)
		}

		clear(s.disk)
		s.restart()
		if got := s.Device("lock").Protection.Record; got == first.Record {
			s.T.Errorf("after the state was lost the record is still %d, want a different one", got)
		}
	})
}
