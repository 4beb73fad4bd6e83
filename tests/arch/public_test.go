package arch

import (
	"go/ast"
	"go/token"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

const agentOnly = "This package is part of the agent, and is not designed for use in other programs."

// The manual and go doc must agree on which packages are meant for other programs.
func TestArchPublicPackages(t *testing.T) {
	page, err := os.ReadFile("../../docs/go-packages.md")
	if err != nil {
		t.Fatal(err)
	}
	var firstColumn string
	for row := range strings.Lines(string(page)) {
		if strings.HasPrefix(row, "|") {
			firstColumn += strings.Split(row, "|")[1]
		}
	}

	for _, p := range gosource.Packages(t) {
		if !p.Ours() || gosource.Below("tests", p.Name()) || slices.Contains(strings.Split(p.Name(), "/"), "internal") {
			continue
		}

		var words []string
		isLibrary := false
		eachFile(t, p, func(_ *token.FileSet, file *ast.File) {
			isLibrary = file.Name.Name != "main"
			words = append(words, strings.Fields(file.Doc.Text())...)
		})

		isListed := strings.Contains(firstColumn, "`"+p.Name()+"`")
		if isLibrary && isListed == strings.Contains(strings.Join(words, " "), agentOnly) {
			t.Errorf("%s: either list it in the table in docs/go-packages.md, or add %q to its package comment, but not both", p.Name(), agentOnly)
		}
	}
}
