package esphome

import (
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	scope.Restrict(scope.None)
	goleak.VerifyTestMain(m)
}
