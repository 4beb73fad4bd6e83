package packaging

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestProgramSize checks the size of the binary from make build. The binary of make test would not do, because it also
// has HTTP/2. TestPackage checks the release binary.
func TestProgramSize(t *testing.T) {
	t.Parallel()
	artifacts.CheckProgramSize(t, lab.Program(t))
}
