package manual

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// RecipePages lists the pages whose transcripts are recipes. Each recipe sets up one task on fresh hosts.
var RecipePages = []string{
	"docs/console.md", "docs/devices.md", "docs/locks.md", MetersPage, ModbusPage, "docs/networks.md", "docs/printers.md",
	"docs/programs.md", "docs/security.md", "docs/troubleshooting.md", "docs/zigbee.md", "docs/zwave.md",
}

// RecipeSections returns the sections of RecipePages that have a transcript, keyed by title.
func RecipeSections(t *testing.T) map[string]string {
	recipes := map[string]string{}
	for _, page := range RecipePages {
		for title, section := range Sections(t, page) {
			if !strings.Contains(section, "```console") {
				continue
			}
			if recipes[title] != "" {
				t.Fatalf("%s has a second recipe with the title %q", page, title)
			}
			recipes[title] = section
		}
	}
	return recipes
}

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
