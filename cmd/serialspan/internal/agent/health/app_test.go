package health

import (
	"strings"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestAppAdvice(t *testing.T) {
	remove := control.RemoveNodeAction(identity.NodeID{1})
	for want, p := range map[string]problem.Problem{
		`offers "Use this stick" and "Remove host")`: {Actions: []problem.Action{remove, control.AcceptAction("lock", identity.NodeID{2}), remove}},
		`offers "Accept this board")`:                {Actions: []problem.Action{control.AcceptBoardAction()}},
		`"Replug"`:                                   {Code: problem.DeviceSilent},
		`"Detach"`:                                   {Code: problem.DeviceNotFound},
		"(app option cluster_admins)":                {},
	} {
		p.Next = "check cluster.admins"
		if have := withAppAdvice(p).Next; !strings.Contains(have, p.Next) || !strings.Contains(have, want) {
			t.Errorf("the advice is %q, want the original and %s", have, want)
		}
	}
	if have := withAppAdvice(problem.Problem{Code: problem.PathThin, Next: "wait"}).Next; have != "wait" {
		t.Errorf("advice without an option or button became %q", have)
	}
}

// An invitation's address is in no option, so the user cannot delete it anywhere.
func TestAppAdviceOnOutdatedJoinAddress(t *testing.T) {
	seed := reachability.Seed{IsLocal: true}
	seed.Address = "192.168.1.10:51821"
	seed.Err = mesh.ErrNoAnswer
	found := reachability.JoinProblems([]reachability.Seed{seed}, nil, []identity.NodeID{{2}})

	const want = "set cluster.join (app option cluster_join) to a member's current address, without this one"
	if len(found) != 1 || withAppAdvice(found[0]).Next != want {
		t.Errorf("the problems are %v, want one that the app words as %q", found, want)
	}
}
