package artifacts

import (
	"os"
	"testing"
)

// maxProgramSize is the budget for the stripped binary, in bytes. It catches a heavy dependency.
const maxProgramSize = 32e6

// CheckProgramSize fails the test if the binary at path exceeds the size limit.
func CheckProgramSize(t *testing.T, path string) {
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
