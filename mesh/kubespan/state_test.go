package kubespan_test

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/mesh/kubespan"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestNewStartsNothing(t *testing.T) {
	r := kubespan.New(kubespan.Config{})
	if s := r.State(); s.Present || s.Privileged || s.Why == "" {
		t.Errorf("state before Run = %+v, want not present, unprivileged and with a reason", s)
	}
	select {
	case <-r.Changes():
		t.Error("a change was reported before Run")
	default:
	}
}
