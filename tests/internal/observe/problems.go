package observe

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/wait"
)

// WaitProblem waits until the agent reports a problem that contains text.
func WaitProblem(t *testing.T, a *lab.Agent, text string) {
	t.Helper()
	wait.For(t, fmt.Sprintf("status on %s to say %q", a.Name, text), func() error {
		status, err := a.Client().Status(t.Context())
		if all := strings.Join(status.Problems, "\n"); err == nil && !strings.Contains(all, text) {
			err = fmt.Errorf("it says %q", all)
		}
		return err
	})
}

// WaitProblemCode waits for a problem with the given code whose summary mentions object. It also searches the
// problems that others hide.
func WaitProblemCode(t *testing.T, a *lab.Agent, code problem.Code, object string) {
	t.Helper()
	var matches func(client.Problem) bool
	matches = func(p client.Problem) bool {
		return p.Code == code && strings.Contains(p.Summary, object) || slices.ContainsFunc(p.Hides, matches)
	}
	wait.For(t, fmt.Sprintf("the problem %s of %s on %s", code, object, a.Name), func() error {
		status, err := a.Client().StatusAnswer(t.Context())
		if err == nil && !slices.ContainsFunc(status.ProblemDetails, matches) {
			err = fmt.Errorf("the problems are %q", status.Problems)
		}
		return err
	})
}
