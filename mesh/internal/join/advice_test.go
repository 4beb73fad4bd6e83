package join_test

import (
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/problem"
)

func TestRefusalKeepsCauseAndAdviceApart(t *testing.T) {
	const where = `wss://hub.test/a; "b; it's`
	for cause, next := range map[error]string{
		join.ErrVersion:   "update that host",
		join.ErrReason:    "update this host",
		join.ErrOldSecret: "next step: copy the secret file from an up-to-date member",
		join.ErrKey:       "",
	} {
		err := &join.RefusedError{Where: where, Side: join.There, Err: cause}
		got := problem.FromError(problem.JoinFailed, "", err)
		if got.Next != next || !strings.Contains(got.Cause, where) {
			t.Errorf("got the cause %q and the next step %q, want the whole address and %q", got.Cause, got.Next, next)
		}
	}
}
