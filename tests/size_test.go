package tests

import (
	"os"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// maxProgramSize bounds the stripped program, in bytes.
const maxProgramSize = 29e6

// TestProgramSize checks the tests' program at each change. TestPackage checks that of a release, which
// profile-guided optimization makes a little larger.
func TestProgramSize(t *testing.T) { checkProgramSize(t, lab.Program(t)) }

func checkProgramSize(t *testing.T, path string) {
	t.Helper()
	program, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	// Any call of text/template, also by a library, keeps every exported method: 3 MB more.
	if program.Size() > maxProgramSize {
		t.Errorf("the program has %d bytes, want at most %.0f", program.Size(), maxProgramSize)
	}
}
