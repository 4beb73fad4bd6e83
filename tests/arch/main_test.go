package arch

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

var update = flag.Bool("update", false, "regenerate control-api.md and problem-codes.md in docs/reference")

func TestMain(m *testing.M) {
	scope.Restrict(scope.Plain)
	goleak.VerifyTestMain(m)
}
