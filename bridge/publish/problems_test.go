package publish_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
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

// An unplugged stick is a problem after 20 s if somebody misses it, until it is back or given up.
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
				w := bridgetest.NewWorld(t, publish.Config{Policy: row.policy}, bridgetest.Zwave)
				defer w.Close()
				synctest.Wait()
				if row.used {
					if _, err := w.TryOwner(identity.NodeID{1}, session.Open{Device: "garage-zwave"}); err != nil {
						t.Fatal(err)
					}
					synctest.Wait()
				}
				want := ""
				if row.missed {
					want = "device garage-zwave: unplugged for 2"
				}
				for _, end := range []func(){
					func() { w.Plug(bridgetest.Zwave) },
					func() {
						if _, err := w.Publisher.Unpublish(t.Context(), "garage-zwave"); err != nil {
							t.Error(err)
						}
					},
				} {
					w.Plug()
					time.Sleep(19 * time.Second)
					wantProblems(t, w.Publisher, "")
					time.Sleep(3 * time.Second)
					wantProblems(t, w.Publisher, want)
					end()
					time.Sleep(2 * time.Second)
					wantProblems(t, w.Publisher, "")
				}
			})
		})
	}
}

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
				Ports:  publish.Ports{Discover: func() ([]profile.Candidate, error) { return []profile.Candidate{row.found}, row.err }},
			})
			go p.Run(t.Context())
			wantProblems(t, p, want)
		})
	}
}
