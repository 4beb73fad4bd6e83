package tests

import (
	"os"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// maxProgramSize is the size limit for the stripped binary, in bytes.
const maxProgramSize = 29e6

// TestProgramSize checks the size of the binary that the tests use. TestPackage checks the release binary, which
// profile-guided optimization makes slightly larger.
func TestProgramSize(t *testing.T) { checkProgramSize(t, lab.Program(t)) }

func checkProgramSize(t *testing.T, path string) {
	t.Helper()
	program, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	// Using text/template, even through a library, makes the linker keep every exported method, which adds 3 MB.
	if program.Size() > maxProgramSize {
		t.Errorf("the program has %d bytes, want at most %.0f", program.Size(), maxProgramSize)
	}
}
