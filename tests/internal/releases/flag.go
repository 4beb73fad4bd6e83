package releases

import (
	"flag"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

var otherProgram = flag.String("program", "", "run TestGuarantees and TestZWaveReopen with the binary at this absolute `path`")

// ProgramUnderTest returns the binary that -program names, or else that of this tree.
func ProgramUnderTest(t *testing.T) string {
	t.Helper()
	if *otherProgram != "" {
		return *otherProgram
	}
	return lab.Program(t)
}
