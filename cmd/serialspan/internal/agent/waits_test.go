package agent_test

import (
	"fmt"
	"io/fs"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/wait"
)

func hasProblem(all []string, pattern string) bool {
	return slices.ContainsFunc(all, regexp.MustCompile(pattern).MatchString)
}

// The agent notices a waiting program for each kind of consumer, using real PTYs and sockets.
// TestStatusTellsTheTruth covers the timing.
func TestEveryConsumerIsObserved(t *testing.T) {
	f := newLoopbackFixture(t, base+fmt.Sprintf(stickRule, stickPath, "")+"attachments: [{device: stick, pty: {link: $DIR/tty}}, {device: stick, unix: {link: $DIR/sock}}]\n")
	f.exists = func(string) bool { return true }
	f.open = func(publish.PortSpec) (publish.Port, error) { return nil, fs.ErrPermission }
	f.start()

	want := func(who string) {
		t.Helper()
		wait.Until(t, "a wait of "+who, func() bool {
			return hasProblem(f.WaitsAsProblems(), "^"+regexp.QuoteMeta(f.expand(who))+` has waited \S+ for "stick": host garage cannot use it: .*permission denied; .`)
		})
	}
	wait.Until(t, "the attachments", func() bool {
		_, ttyErr := os.Stat(filepath.Join(f.dir, "tty"))
		_, socketErr := os.Stat(filepath.Join(f.dir, "sock"))
		return ttyErr == nil && socketErr == nil && len(f.Devices()) == 1
	})

	tty, err := os.OpenFile(filepath.Join(f.dir, "tty"), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	want("attachment $DIR/tty: its program")

	conn, err := net.Dial("unix", filepath.Join(f.dir, "sock"))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	want("attachment $DIR/sock: its program")

	for kind, who := range map[client.Kind]string{client.KindConsole: "a console", client.KindPort: "a program"} {
		if _, err := f.ctl.OpenPort(t.Context(), "stick", client.PortOptions{Kind: kind}); err == nil {
			t.Fatal("the port was opened")
		}
		want(fmt.Sprintf("program: %s of user %d", who, os.Geteuid()))
	}

	if _, err := f.ctl.Detach(t.Context(), filepath.Join(f.dir, "sock")); err != nil {
		t.Fatal(err)
	}
	if all := f.WaitsAsProblems(); hasProblem(all, "/sock") {
		t.Errorf("the waits after detach are %q, want none for the socket", all)
	}
}

// An MTU of 1280 causes no problem, because members reassemble fragmented packets.
func TestLeastMTUIsNoProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond, MTU: 1280 - 48})
		edge := f.start(&node{name: "edge"})
		desk := f.start(&node{name: "desk", join: []string{edge.addr.String()}})
		time.Sleep(reportWithin)
		for _, n := range []*node{edge, desk} {
			if all, members := problems(n), n.Status().Members; len(all) > 0 || members != 2 {
				t.Errorf("%s has %d members and reports %q, want 2 and no problems", n.name, members, all)
			}
			sizes := n.PathSizes(t.Context())
			if len(sizes) != 1 {
				t.Errorf("%s measured %+v, want one path", n.name, sizes)
			} else if sizes[0].There != sizes[0].Full || sizes[0].Back != sizes[0].Full {
				t.Errorf("%s measured %+v, want full-size packets in both directions", n.name, sizes[0])
			}
		}
	})
}

// Packet loss, short outages and a single failed lookup are not reported as problems.
func TestNoFalseAlarm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
		f.app = f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
		uses := f.desk.ProgramUses(1000, "lokc")
		if _, err := uses.Resolve(t.Context(), "lokc"); err == nil {
			t.Fatal("a typo was resolved")
		}

		for range 4 {
			for _, loss := range []float64{0.2, 1, 0} {
				badLink(meshtest.Link{Loss: loss}, meshtest.Link{Loss: loss}, 3000)(f)
				for range 8 {
					time.Sleep(time.Second)
					if all := f.desk.Status().Problems; hasProblem(all, "has waited|large datagrams") {
						t.Fatalf("false alarm at a loss rate of %v: %q", loss, all)
					}
				}
			}
		}
	})
}

// Problems detected during an outage must clear when it ends, both in the metrics and in the next status request.
func TestProblemsEndWithAnOutage(t *testing.T) {
	for _, outage := range []time.Duration{3 * time.Second, 5 * time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			f := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
			shed, desk := f.uplink()
			f.net.SetLink(shed, desk, meshtest.Link{Loss: 1})
			time.Sleep(outage)
			if len(problems(f.desk)) == 0 {
				t.Errorf("no problem is reported after an outage of %v", outage)
			}

			f.net.SetLink(shed, desk, healthyLink)
			time.Sleep(clearWithin + time.Millisecond)
			if all := f.desk.Status().Problems; hasProblem(all, "no answer for") {
				t.Errorf("stale problems before the members are probed again: %q", all)
			}
			if all := problems(f.desk); len(all) > 0 {
				t.Errorf("the problems after an outage of %v are %q, want none", outage, all)
			}
		})
	}
}

// The problem about a host with the wrong secret clears when that host joins successfully or stops trying.
func TestWrongSecretIsForgotten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, healthyLink)
		edge := f.start(&node{name: "edge"})
		other := &clusterFixture{t: t, net: f.net, secret: filepath.Join(t.TempDir(), "cluster.secret")}
		secret, err := identity.NewSecret()
		if err == nil {
			err = identity.WriteSecretFile(other.secret, secret)
		}
		if err != nil {
			t.Fatal(err)
		}

		for _, joins := range []bool{false, true} {
			stranger := other.start(&node{name: "desk", join: []string{edge.addr.String()}})
			time.Sleep(5 * time.Minute)
			if all := problems(edge); !hasProblem(all, "a different secret") {
				t.Errorf("the problems during the join attempts are %q, want one about a different secret", all)
			}

			stranger.stop()
			if joins {
				f.start(&node{name: "desk", join: stranger.join, addr: stranger.addr, dir: t.TempDir()})
				time.Sleep(clearWithin)
			} else {
				time.Sleep(4 * time.Minute)
			}
			if all := problems(edge); len(all) > 0 {
				t.Errorf("joined=%v: the problems are %q, want none", joins, all)
			}
		}
	})
}

// These configurations pass validation, but leave a rule without a published device. The status must explain why.
func TestRulesWithoutADevice(t *testing.T) {
	for want, change := range map[string]func(*configs.Config){
		`rules\[1\]: devices.rules\[0\] comes first and takes /dev/ttyTEST0, so there is no device "door"; `: func(c *configs.Config) {
			c.Devices.Rules = append(c.Devices.Rules, configs.Rule{Match: profile.Match{Serial: "A1B2C3D4"}, Name: "door"})
		},
		`"lock": its entry would have \d+ bytes.*; `: func(c *configs.Config) {
			c.Node.Labels = map[string]string{}
			for i := range 16 {
				c.Node.Labels[fmt.Sprint(strings.Repeat("k", 60), i)] = strings.Repeat("v", 63)
			}
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			stick := &flakyStick{plugged: true}
			n := newClusterFixture(t, healthyLink).start(&node{name: "shed", discover: stick.discover, change: func(c *configs.Config) {
				c.Devices.Rules = []configs.Rule{{Match: profile.Match{VID: "0658"}, Name: "lock"}}
				change(c)
			}})

			time.Sleep(reportWithin)
			if all := problems(n); len(all) != 1 || !hasProblem(all, want) {
				t.Errorf("problems %q, want %s", all, want)
			}
		})
	}
}

// Changes in devices.profiles_dir take effect even if the configuration file is unchanged.
func TestProfilesDirIsFollowed(t *testing.T) {
	dir := t.TempDir()
	f := newLoopbackFixture(t, base+"devices: {profiles_dir: '"+dir+"'}\n")
	f.start()
	for _, name := range []string{"own.yaml", "own.yml"} {
		file := filepath.Join(dir, name)
		if err := os.WriteFile(file, []byte("profiles: [nonsense"), 0o600); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "a problem with "+name, func() bool { f.FollowProfilesNow(); return hasProblem(f.Status().Problems, name) })
		if err := os.Remove(file); err != nil {
			t.Fatal(err)
		}
		wait.Until(t, "no problem without "+name, func() bool { f.FollowProfilesNow(); return len(f.Status().Problems) == 0 })
	}
}
