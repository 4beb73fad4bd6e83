package agent_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/problem"
)

func TestJoinAddressOfRemovedMemberIsANote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newClusterFixture(t, healthyLink)
		hub := f.start(&node{name: "hub"})
		join := []string{hub.addr.String()}
		attic, desk := f.start(&node{name: "attic", join: join}), f.start(&node{name: "desk", join: join})
		time.Sleep(5 * time.Second)
		for _, n := range []*node{attic, desk} {
			if _, err := n.RemoveNode(t.Context(), "hub"); err != nil {
				t.Fatal(err)
			}
		}

		wantNote := func(when string) {
			t.Helper()
			time.Sleep(2 * time.Minute)
			s := statusOf(desk)
			hasNote := len(s.Notes) > 0 && s.Notes[0].Code == problem.NoteJoinAddress && strings.Contains(s.Notes[0].Next, "cluster.join")
			if len(s.Problems) > 0 || !hasNote {
				t.Errorf("%s, desk reports the problems %s and notes %+v; want only a note about cluster.join", when, describe(s), s.Notes)
			}
		}

		wantNote("while the hub is running")
		hub.stop()
		wantNote("when the hub is off")
		desk.stop()
		f.start(desk)
		wantNote("after a restart")

		attic.stop()
		time.Sleep(time.Minute)
		onlyProblem(t, desk, problem.JoinNoAnswer, "was removed", "cluster.join")
	})
}
