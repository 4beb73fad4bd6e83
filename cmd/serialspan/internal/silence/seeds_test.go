package silence_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/silence"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestJoinProblems(t *testing.T) {
	const blocked, url = "no member is known to offer a WebSocket", "wss://hub.example.net"
	silent := mesh.JoinStatus{Address: "hub.example.net:51821", Err: fmt.Errorf("no answer: %w", mesh.ErrNoAnswer)}
	refused := errors.New("WebSocket " + url + ": refused; check it")
	other := identity.NodeID{1}
	for name, c := range map[string]struct {
		joins     []mesh.JoinStatus
		member    mesh.Member
		alive     bool
		problems  int
		isBlocked bool
	}{
		"alone":                  {joins: []mesh.JoinStatus{silent}, problems: 1, isBlocked: true},
		"only a neighbour":       {joins: []mesh.JoinStatus{silent}, member: mesh.Member{Endpoint: "192.168.1.2:51821"}, alive: true, problems: 1, isBlocked: true},
		"UDP gets out":           {joins: []mesh.JoinStatus{silent}, member: mesh.Member{Endpoint: "192.0.2.1:51821"}, alive: true, problems: 1},
		"a member has a URL":     {joins: []mesh.JoinStatus{silent}, member: mesh.Member{WebSocket: url, WebSocketErr: refused}, problems: 2},
		"a seed is that URL too": {joins: []mesh.JoinStatus{{Address: url, Err: refused}}, member: mesh.Member{WebSocket: url, WebSocketErr: refused}, problems: 1},
	} {
		var alive []identity.NodeID
		if c.member.ID = other; c.alive {
			alive = append(alive, other)
		}
		got := silence.JoinProblems(c.joins, []mesh.Member{c.member}, alive)
		if len(got) != c.problems || strings.Contains(got[0], blocked) != c.isBlocked {
			t.Errorf("%s: %q", name, got)
		}
	}
}
