package publish_test

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

func wantProblems(t *testing.T, p *publish.Publisher, want string) {
	t.Helper()
	synctest.Wait()
	if have := strings.Join(p.Problems(), "\n"); !strings.HasPrefix(have, want) || want == "" && have != "" {
		t.Errorf("problems %q, want %q", have, want)
	}
}

// An unplugged stick that has a rule or has been used is reported after 20 s. The problem clears when the stick
// returns or is unpublished.
func TestUnpluggedStickIsAProblem(t *testing.T) {
	rule := profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0658"}}}}
	for name, row := range map[string]struct {
		policy       profile.Policy
		used, missed bool
	}{
		"by a rule":            {policy: rule, missed: true},
		"by profile, used":     {used: true, missed: true},
		"by profile, not used": {},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, publish.Config{Policy: row.policy}, bridgetest.Zwave)
				defer f.Close()
				synctest.Wait()
				if row.used {
					if _, err := f.TryOwner(identity.NodeID{1}, session.Open{Device: "garage-zwave"}); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}

				want := ""
				if row.missed {
					want = "device garage-zwave: unplugged for 2"
				}
				for _, end := range []func(){
					func() { f.Plug(bridgetest.Zwave) },
					func() {
						if _, err := f.Publisher.Unpublish(t.Context(), "garage-zwave"); err != nil {
							t.Error(err)
						}
					},
				} {
					f.Plug()
					time.Sleep(19 * time.Second)
					wantProblems(t, f.Publisher, "")
					time.Sleep(3 * time.Second)
					wantProblems(t, f.Publisher, want)

					end()
					time.Sleep(2 * time.Second)
					wantProblems(t, f.Publisher, "")
				}
			})
		})
	}
}

// openNothing keeps a Publisher from checking or opening the host's real port at the path of a simulated one.
func openNothing(publish.PortSpec) (publish.Port, error) { return nil, errors.ErrUnsupported }

func TestPortsThatCannotBePublished(t *testing.T) {
	outside := bridgetest.Zwave
	outside.Skip = publish.SkipNotInDev
	for want, row := range map[string]struct {
		name  string
		found profile.Candidate
		err   error
	}{
		"serial ports: they cannot be listed": {err: errors.New("no sysfs")},
		"port ttyACM0: not published: ":       {found: outside},
		"port /dev/ttyACM0: not published: ":  {name: "{{.Colour}}", found: bridgetest.Zwave},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := publish.New(publish.Config{
				Policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0658"}, Name: row.name}}},
				Ports:  publish.Ports{Open: openNothing, Discover: func() ([]profile.Candidate, error) { return []profile.Candidate{row.found}, row.err }},
			})
			go p.Run(t.Context())
			wantProblems(t, p, want)
		})
	}
}

// If listing the ports fails or is slow, Publish says which of the two happened. A retry succeeds.
func TestPublishWithoutList(t *testing.T) {
	for want, trouble := range map[string]func() error{
		"serial ports: no sysfs; check that":            func() error { return errors.New("no sysfs") },
		"nothing was changed: listing the serial ports": func() error { time.Sleep(8 * time.Second); return nil },
	} {
		synctest.Test(t, func(t *testing.T) {
			var isTroubled atomic.Bool
			p := publish.New(publish.Config{Ports: publish.Ports{Open: openNothing, Discover: func() (all []profile.Candidate, err error) {
				if isTroubled.Swap(false) {
					err = trouble()
				}
				return []profile.Candidate{bridgetest.Zwave}, err
			}}, PollInterval: time.Hour})
			go p.Run(t.Context())
			synctest.Wait()

			isTroubled.Store(true)
			lock := profile.Choice{Name: "lock"}
			if _, err := p.Publish(t.Context(), bridgetest.Zwave.Path, lock); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("publish: %v, want %q", err, want)
			}
			if have, err := p.Publish(t.Context(), bridgetest.Zwave.Path, lock); err != nil || have.Device != "lock" {
				t.Errorf("second Publish = %q, %v, want the device lock", have.Device, err)
			}
		})
	}
}

func TestPublishOnStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := publish.New(publish.Config{
			Ports:     publish.Ports{Open: openNothing, Discover: func() ([]profile.Candidate, error) { return []profile.Candidate{bridgetest.Zwave}, nil }},
			OnChoices: func([]profile.Choice) { <-t.Context().Done() },
		})
		go p.Run(t.Context())
		if _, err := p.Publish(t.Context(), bridgetest.Zwave.Path, profile.Choice{Name: "lock"}); err == nil || !strings.Contains(err.Error(), "was accepted") {
			t.Errorf("Publish on a stalled disk = %v, want an error with \"was accepted\"", err)
		}
		if _, err := p.Unpublish(t.Context(), "lock"); err == nil || !strings.Contains(err.Error(), "nothing was changed") {
			t.Errorf("Unpublish during the stall = %v, want an error with \"nothing was changed\"", err)
		}
		if have := p.Ports()[0].Device; have != "lock" {
			t.Errorf("device = %q, want lock", have)
		}
	})
}

// Policy changes take effect even while the ports cannot be listed. A tty that appears in that time stays
// unpublished, since it may be a restricted stick.
func TestPolicyAppliesWhileListingFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server, guest := identity.NodeID{1}, identity.NodeID{2}
		lock := profile.Rule{Match: profile.Match{VID: "0658"}, Name: "lock"}
		spare := profile.Rule{Match: profile.Match{Path: "/dev/ttyUSB7"}, Name: "spare"}
		var isBroken atomic.Bool
		p := publish.New(publish.Config{
			Policy: profile.Policy{Rules: []profile.Rule{lock, spare}},
			Ports: publish.Ports{
				Open:   openNothing,
				Exists: func(string) bool { return isBroken.Load() },
				Discover: func() ([]profile.Candidate, error) {
					if isBroken.Load() {
						return nil, errors.New("no sysfs")
					}
					return []profile.Candidate{bridgetest.Zwave}, nil
				},
			},
		})
		go p.Run(t.Context())
		synctest.Wait()

		isBroken.Store(true)
		guests := lock
		guests.Allow = []identity.NodeID{guest}
		for i, step := range []struct {
			policy        profile.Policy
			server, guest bool
		}{
			{profile.Policy{Rules: []profile.Rule{lock, spare}}, true, true},
			{profile.Policy{Rules: []profile.Rule{lock, spare}, DefaultAllow: []identity.NodeID{server}}, true, false},
			{profile.Policy{Rules: []profile.Rule{spare, guests}}, false, true},
			{profile.Policy{Rules: []profile.Rule{spare}}, false, false},
		} {
			p.Update(step.policy)
			wantProblems(t, p, "serial ports: they cannot be listed")
			if p.Allows("lock", server) != step.server || p.Allows("lock", guest) != step.guest || p.Allows("spare", guest) {
				t.Errorf("step %d: access for server, guest and spare = %v, %v, %v, want %v, %v, false", i, p.Allows("lock", server), p.Allows("lock", guest), p.Allows("spare", guest), step.server, step.guest)
			}
		}
	})
}

// The advice for a silent radio includes its reset recipe if it has one, and that recipe works.
func TestSilenceAdviceNamesReset(t *testing.T) {
	run := []profile.Recipe{{Name: "run", Steps: []profile.Step{{RTS: line.DriveOn}, {RTS: line.DriveOff}}}}
	for name, row := range map[string]struct {
		known       profile.Profile
		isSuggested bool
	}{
		"radio with the recipe":   {profile.Profile{Kind: "zigbee", Recipes: run}, true},
		"radio without it":        {profile.Profile{Kind: "zigbee"}, false},
		"adapter with the recipe": {profile.Profile{Kind: "serial", Recipes: run}, false},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				row.known.Name = "model"
				rule := profile.Rule{Match: profile.Match{Path: bridgetest.Pinned.Path}, Name: "stick", Profile: "model", Expect: time.Second}
				policy := profile.Policy{Rules: []profile.Rule{rule}, Profiles: []profile.Profile{row.known}}
				f := bridgetest.NewFixture(t, publish.Config{Policy: policy}, bridgetest.Pinned)
				defer f.Close()
				f.DialOwner(session.Open{Device: "stick"})
				time.Sleep(2 * time.Second)

				have := strings.Join(f.Publisher.Problems(), "\n")
				if strings.Contains(have, "serialspan signal stick reset=run") != row.isSuggested || !strings.HasSuffix(have, "serialspan replug stick") {
					t.Errorf("the problem is %q, want a replug, and a reset: %v", have, row.isSuggested)
				}
				if err := f.Publisher.Reset(t.Context(), "stick", "run"); row.isSuggested && err != nil {
					t.Errorf("follow the advice: %v", err)
				}
			})
		})
	}
}
