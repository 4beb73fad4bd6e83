package tests

import (
	"os"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/surface"
)

// TestArchGoldenFilesAreDocumented checks that docs/development/protocols.md mentions every golden file.
func TestArchGoldenFilesAreDocumented(t *testing.T) {
	text, err := os.ReadFile("../docs/development/protocols.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, g := range surface.GoldenFiles {
		if file := g.Pkg + "/testdata/" + g.File; !strings.Contains(string(text), "`"+file+"`") {
			t.Errorf("docs/development/protocols.md does not name %s", file)
		}
	}
}
