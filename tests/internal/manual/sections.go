package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// RecipeSections returns the sections of docs/recipes.md, keyed by title.
func RecipeSections(t *testing.T) map[string]string { return Sections(t, RecipesPage) }

// Sections returns the sections of a manual page, keyed by title.
func Sections(t *testing.T, path string) map[string]string {
	page, err := os.ReadFile(filepath.Join(lab.Root(t), path))
	if err != nil {
		t.Fatal(err)
	}
	sections := map[string]string{}
	for _, section := range strings.Split(string(page), "\n## ")[1:] {
		title, _, _ := strings.Cut(section, "\n")
		sections[title] = section
	}
	return sections
}
