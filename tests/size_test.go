package tests

import (
	"testing"

	"github.com/serialspan/serialspan/tests/internal/artifacts"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// TestProgramSize checks the size of the binary that the tests use. TestPackage checks the release binary, whose
// build flags differ.
func TestProgramSize(t *testing.T) { artifacts.CheckProgramSize(t, lab.Program(t)) }
