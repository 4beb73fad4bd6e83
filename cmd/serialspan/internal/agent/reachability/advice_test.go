package reachability_test

import (
	"errors"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestJoinProblemKeepsCauseAndAdviceApart(t *testing.T) {
	const url, cause = `wss://hub.test/a; "b`, `the proxy said it's busy; "later`
	plain := errors.New("WebSocket " + url + ": " + cause)

	for next, err := range map[string]error{
		"check cluster.join, and run `serialspan status` on that host": plain,
		"check " + url + `\n`: problem.Advise(plain, "check "+url+"\n"),
	} {
		seeds := []reachability.Seed{{JoinStatus: mesh.JoinStatus{Address: url, Err: err}}}
		got := reachability.JoinProblems(seeds, nil, nil)
		if len(got) != 1 || got[0].Object != "WebSocket "+url || got[0].Cause != cause || got[0].Next != next {
			t.Errorf("got %#v, want one problem with the cause %q and the next step %q", got, cause, next)
		}
	}
}
