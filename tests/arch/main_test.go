package arch

import (
	"flag"
	"testing"

	"go.uber.org/goleak"
)

var update = flag.Bool("update", false, "regenerate docs/reference/control-api.md")

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }
