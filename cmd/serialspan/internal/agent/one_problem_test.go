package agent_test

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/seeds"
)

// onlyProblem checks that a node reports exactly one problem, with the given code and words, and returns it.
func onlyProblem(t *testing.T, n *node, code problem.Code, words ...string) client.Problem {
	t.Helper()
	s := statusOf(n)
	if len(s.Problems) != 1 || s.ProblemDetails[0].Code != code || slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(s.Problems[0], word) }) {
		t.Fatalf("the %s says %s, want one %s with %q", n.name, describe(s), code, words)
	}
	return s.ProblemDetails[0]
}

// wantActions checks the distinct actions of a node's problems, including the hidden ones.
func wantActions(t *testing.T, n *node, want ...problem.Action) {
	t.Helper()
	var got []problem.Action
	for _, shown := range n.Status().ProblemDetails {
		for _, p := range append(shown.Hides, shown) {
			got = append(got, p.Actions...)
		}
	}
	slices.SortFunc(got, func(a, b problem.Action) int { return strings.Compare(a.Kind+a.Name+a.Node, b.Kind+b.Name+b.Node) })
	if got = slices.Compact(got); !slices.Equal(got, want) {
		t.Errorf("%s offers %v, want %v", n.name, got, want)
	}
}

func TestHostThatIsOffIsOneProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
		f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
		f.run(f.desk, 1001, programStyle{options: use.Options{Kind: "console", ReadOnly: true}}, session.TakeNormal)
		time.Sleep(2 * time.Second)

		f.shed.crash()
		time.Sleep(time.Minute)
		p := onlyProblem(t, f.desk, problem.NodeOffline, "host shed: offline for 1m", "lock cannot be used", "a program of user 1000", "a console of user 1001")
		if since := time.Duration(p.Since); since < time.Minute || since > time.Minute+5*time.Second || len(p.Hides) != 3 {
			t.Errorf("the problem has lasted %v and hides %+v; want about 1m and 3 hidden problems", since, p.Hides)
		}
		for _, one := range append(p.Hides, p) {
			if text := one.Summary + one.Next; strings.Contains(text, "secret") || strings.Contains(text, "WebSocket") {
				t.Errorf("advice %q blames the secret or WebSocket, although the member was recently reachable", text)
			}
		}

		// After a restart the member is still known.
		f.desk.stop()
		f.start(f.desk)
		f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
		time.Sleep(time.Minute)
		p = onlyProblem(t, f.desk, problem.NodeOffline, "host shed: offline", "a program of user 1000")
		if strings.Contains(p.Summary+p.Next, "secret") {
			t.Errorf("the secret is blamed for a known member: %+v", p)
		}
	})
}

func TestOwnNetworkIsOneProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, healthyLink)
		edge, attic := f.start(&node{name: "edge"}), f.start(&node{name: "attic"})
		desk := f.start(&node{name: "desk", join: []string{edge.addr.String(), attic.addr.String()}})
		time.Sleep(reportWithin)
		f.net.CutAddrs(desk.addr, edge.addr)
		f.net.CutAddrs(desk.addr, attic.addr)
		time.Sleep(2 * time.Minute)
		onlyProblem(t, desk, problem.NodeIsolated, "host attic", "host edge", "this host's network")
	})
}

func TestHostThatOthersHearIsNotOffline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixtureOf(t, seeds.One(t), rand.New(rand.NewPCG(1, 0)), behindNATs)
		f.restartCloud(func(c *configs.Config) { c.Mesh.Metered = true })
		time.Sleep(time.Minute)
		onlyProblem(t, f.desk, problem.PathMissing, "host shed: it is on", "cloud does not relay", "remove mesh.metered")
		if !slices.ContainsFunc(f.desk.Nodes(), func(n client.Node) bool { return n.Name == "shed" && n.HeardBy == "cloud" }) {
			t.Errorf("the nodes are %+v, want shed heard by cloud", f.desk.Nodes())
		}
		f.shed.crash()
		time.Sleep(5 * time.Minute)
		onlyProblem(t, f.desk, problem.NodeOffline, "host shed")
	})
}

func TestTwoProgramsAreToldHowToShare(t *testing.T) {
	for kind, mayShare := range map[string]bool{"serial": true, "zwave": false} {
		synctest.Test(t, func(t *testing.T) {
			f := newFaultFixture(t, rand.New(rand.NewPCG(1, 0)), false)
			f.restartShed(func(r *configs.Rule) { r.Kind = kind })
			f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
			time.Sleep(5 * time.Second)
			f.run(f.desk, 1001, programStyles[3], session.TakeForce)
			time.Sleep(2 * reportWithin)
			p := onlyProblem(t, f.desk, problem.DeviceBusy, "a program of user 1000 has waited", "the pod with claim home/zwave on this host is using the device")
			if strings.Contains(p.Next, "--read-only") != mayShare || strings.Contains(p.Next, "busy: share") != mayShare {
				t.Errorf("the advice for kind %s is %q, want sharing suggested = %v", kind, p.Next, mayShare)
			}
		})
	}
}

func TestFailingURLOfAMemberThatUDPReachesIsANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f, proxy := newClusterFixture(t, healthyLink), &webSocketProxy{isDown: true}
		hub := f.start(&node{name: "hub", change: func(c *configs.Config) { c.Mesh.WebSocket.URL = webSocketURL }})
		desk := f.start(&node{name: "desk", join: []string{hub.addr.String(), webSocketURL}, webSocket: func() mesh.WebSocket { return mesh.WebSocket{Dial: proxy.dial} }})
		time.Sleep(time.Minute)
		if s := statusOf(desk); len(s.Problems) > 0 || len(s.Notes) != 1 || s.Notes[0].Code != problem.NoteWebSocket {
			t.Errorf("desk reports the problems %s and notes %+v; want only a note about the WebSocket", describe(s), s.Notes)
		}
	})
}

// A host that has the wrong secret, and can reach the cluster only through a WebSocket, reports a single problem.
func TestRefusedSecretIsOneProblem(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFaultFixtureOf(t, seeds.One(t), rand.New(rand.NewPCG(1, 0)), throughWebSocket)
		f.desk.stop()
		other := newClusterFixture(t, meshtest.Link{})
		f.secret = other.secret
		f.desk.dir, f.desk.join = t.TempDir(), append(f.desk.join, f.shed.addr.String())
		f.start(f.desk)
		f.run(f.desk, 1000, programStyles[0], session.TakeNormal)
		time.Sleep(time.Minute)
		onlyProblem(t, f.desk, problem.JoinWebSocket, "404", "serialspan secret id")
	})
}
