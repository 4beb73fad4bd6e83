package agent

import (
	"errors"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/servicemanager"
)

func TestServiceManagerAdvice(t *testing.T) {
	cause := errors.New("connection refused")
	for variable, err := range map[string]error{
		"NOTIFY_SOCKET":               cause,
		servicemanager.KeeperVariable: &servicemanager.KeeperError{Err: cause},
	} {
		p := serviceManagerProblem(err)
		if !strings.Contains(p.Cause, cause.Error()) || !strings.Contains(p.Next, variable) {
			t.Errorf("the problem is %+v, want the cause, and advice about %s", p, variable)
		}
	}
}
