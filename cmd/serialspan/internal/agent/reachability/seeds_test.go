package reachability_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

// silentSeed returns a join address that has not answered since the agent started.
func silentSeed(address string, member identity.NodeID) reachability.Seed {
	status := mesh.JoinStatus{Address: address, Err: fmt.Errorf("no answer: %w", mesh.ErrNoAnswer)}
	return reachability.Seed{JoinStatus: status, Addrs: []netip.AddrPort{netip.MustParseAddrPort(address)}, Member: member}
}

func TestJoinProblems(t *testing.T) {
	const blocked, url = "no member is known to offer a WebSocket", "wss://hub.example.net"
	silent := silentSeed("203.0.113.9:51821", identity.NodeID{})
	refused := problem.Advise(errors.New("WebSocket "+url+": refused"), "check it")
	other := identity.NodeID{1}

	for name, c := range map[string]struct {
		joins     []reachability.Seed
		member    mesh.Member
		alive     bool
		problems  int
		isBlocked bool
	}{
		"alone":                  {joins: []reachability.Seed{silent}, problems: 1, isBlocked: true},
		"only a neighbour":       {joins: []reachability.Seed{silent}, member: mesh.Member{Endpoint: "192.168.1.2:51821"}, alive: true, problems: 1, isBlocked: true},
		"UDP gets out":           {joins: []reachability.Seed{silent}, member: mesh.Member{Endpoint: "192.0.2.1:51821"}, alive: true, problems: 1},
		"a member has a URL":     {joins: []reachability.Seed{silent}, member: mesh.Member{WebSocket: url, WebSocketErr: refused}, problems: 2},
		"a seed is that URL too": {joins: []reachability.Seed{{JoinStatus: mesh.JoinStatus{Address: url, Err: refused}, Member: other}}, member: mesh.Member{WebSocket: url, WebSocketErr: refused}, problems: 1},
	} {
		var alive []identity.NodeID
		if c.member.ID = other; c.alive {
			alive = append(alive, other)
		}
		got := problem.Texts(reachability.JoinProblems(c.joins, []mesh.Member{c.member}, alive))
		if len(got) != c.problems || strings.Contains(got[0], blocked) != c.isBlocked {
			t.Errorf("%s: the problems are %q, want %d, with the hint about WebSockets = %v", name, got, c.problems, c.isBlocked)
		}
	}
}

// A host without join addresses can still report blocked UDP, based on the members in its stored state.
func TestBlockedWithoutJoinAddress(t *testing.T) {
	at := func(addr string) []netip.AddrPort { return []netip.AddrPort{netip.MustParseAddrPort(addr)} }
	self := mesh.Member{Self: true, Endpoints: append(at("[2001:db8::1]:51821"), at("198.51.100.1:51821")...)}
	const far = "192.0.2.1:51821"

	for name, c := range map[string]struct {
		silent, url, reached string
		isBlocked            bool
	}{
		"alone":                  {silent: far, isBlocked: true},
		"only a neighbour":       {silent: far, reached: "[2001:db8::3]:51821", isBlocked: true},
		"UDP gets out":           {silent: far, reached: "203.0.113.1:51821"},
		"it has a URL":           {silent: far, url: "wss://hub.example.net"},
		"a neighbour is off":     {silent: "192.168.1.2:51821"},
		"one with IPv6":          {silent: "[2001:db8::2]:51821"},
		"one behind this router": {silent: "198.51.100.1:1024"},
	} {
		members := []mesh.Member{self, {ID: identity.NodeID{1}, Name: "hub", Unanswered: at(c.silent), WebSocket: c.url}}
		var alive []identity.NodeID
		if c.reached != "" {
			alive = []identity.NodeID{{2}}
			members = append(members, mesh.Member{ID: alive[0], Endpoint: c.reached})
		}

		got := strings.Join(problem.Texts(reachability.JoinProblems(nil, members, alive)), "\n")
		if (got != "") != c.isBlocked {
			t.Errorf("%s: the problems are %q, want a problem = %v", name, got, c.isBlocked)
		}
		if c.isBlocked && (!strings.HasPrefix(got, "host hub: no response from "+far) || !strings.Contains(got, "UDP may be blocked")) {
			t.Errorf("%s: the problems are %q, want the hub's address and a hint that UDP may be blocked", name, got)
		}

		seed := []reachability.Seed{silentSeed("203.0.113.9:51821", identity.NodeID{})}
		if got := reachability.JoinProblems(seed, members, alive); len(got) != 1 {
			t.Errorf("%s, with an unresponsive join address: the problems are %q, want one", name, got)
		}
	}
}

// If a member is reachable through a relay, its failing join address or WebSocket must not hide its other
// problems.
func TestFailingPathHidesNoOtherProblem(t *testing.T) {
	at := netip.MustParseAddrPort("192.168.1.10:51821")
	seed := []reachability.Seed{silentSeed(at.String(), garage)}
	relayed := mesh.Member{ID: garage, Name: "garage", State: mesh.Alive, Path: "via cloud", Endpoints: []netip.AddrPort{at}}
	noWebSocket, off := relayed, relayed
	noWebSocket.WebSocketErr = problem.Advise(errors.New("WebSocket wss://garage.example.net: refused"), "check it")
	off.State, off.Path, off.Heard = mesh.Dead, "", time.Minute
	unplugged := problem.New(problem.DeviceUnplugged, "device lock", "unplugged; plug it in").HiddenBy(problem.OfNode(garage))
	offline := problem.New(problem.NodeOffline, "host garage", "offline; switch it on").About(problem.OfNode(garage))

	for name, c := range map[string]struct {
		joins  []reachability.Seed
		member mesh.Member
		fault  problem.Problem
		want   []problem.Code
	}{
		"join address":      {seed, relayed, unplugged, []problem.Code{problem.JoinNoAnswer, problem.DeviceUnplugged}},
		"WebSocket":         {nil, noWebSocket, unplugged, []problem.Code{problem.JoinWebSocket, problem.DeviceUnplugged}},
		"then it's offline": {seed, off, offline, []problem.Code{problem.NodeOffline}},
	} {
		alive := []identity.NodeID{{2}}
		if c.member.State == mesh.Alive {
			alive = append(alive, garage)
		}
		shown, _ := problems.New(problems.Config{Find: func() []problem.Problem {
			return append(reachability.JoinProblems(c.joins, []mesh.Member{c.member}, alive), c.fault)
		}}).Current()
		if !slices.EqualFunc(shown, c.want, func(p problem.Problem, code problem.Code) bool { return p.Code == code }) {
			t.Errorf("%s: the problems are %q, want %q", name, problem.Texts(shown), c.want)
		}
	}
}
