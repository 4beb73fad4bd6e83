package arch

import (
	"flag"
	"testing"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/scope"
)

var update = flag.Bool("update", false, "regenerate docs/reference/control-api.md")

func TestMain(m *testing.M) {
	scope.Restrict(scope.Plain)
	goleak.VerifyTestMain(m)
}
