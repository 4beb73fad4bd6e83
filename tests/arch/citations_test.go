package arch

import (
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// foreignCitation matches references to documents that are not in the repository, and to numbered laws, which
// docs/design.md does not have. The brackets stop the pattern from matching this file.
var foreignCitation = regexp.MustCompile(`\b(DESIG[N]|STYL[E]|[Ll]aw \d+)\b`)

// Comments and documentation must cite only documents that are available to the reader.
func TestArchCitations(t *testing.T) {
	t.Parallel()
	texts := []string{"", ".go", ".md", ".yaml", ".txt", ".txtar", ".js", ".mjs", ".py"}
	read := 0

	err := filepath.WalkDir("../..", func(path string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil:
			return err
		case entry.IsDir() && slices.Contains([]string{".git", "bin", "dist", "node_modules"}, entry.Name()):
			return fs.SkipDir
		case !entry.Type().IsRegular() || !slices.Contains(texts, filepath.Ext(path)):
			return nil
		}

		text, err := os.ReadFile(path)
		read++
		for i, line := range strings.Split(string(text), "\n") {
			if cited := foreignCitation.FindString(line); cited != "" {
				t.Errorf("%s:%d cites %q: give the fact in place, or point to docs/design.md", path, i+1, cited)
			}
		}
		return err
	})
	if err != nil || read == 0 {
		t.Errorf("read %d files, error %v; want at least one and no error", read, err)
	}
}

func TestArchCitationsDetectsViolations(t *testing.T) {
	t.Parallel()
	for line, want := range map[string]bool{
		"(" + strings.ToUpper("design") + " section 6)": true,
		strings.ToUpper("style") + ".md":                true,
		"(law" + " 10)":                                 true,
		"docs/design.md has the laws":                   false,
		"a flaw 1 s later":                              false,
	} {
		if got := foreignCitation.MatchString(line); got != want {
			t.Errorf("%q counts as a citation: %v, want %v", line, got, want)
		}
	}
}
