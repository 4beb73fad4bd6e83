package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// namedFile matches a repository path in backquotes.
var namedFile = regexp.MustCompile("`([a-z]\\w*/[\\w./-]+)`")

// Every repository path mentioned in these documents must exist.
func TestArchDocuments(t *testing.T) {
	for _, document := range []string{
		"README.md", "docs/design.md", "docs/go-packages.md", "docs/performance.md", "tests/bench/README.md",
		"docs/development/architecture.md", "docs/development/libraries.md", "docs/development/protocols.md",
		"docs/development/releasing.md",
	} {
		text, err := os.ReadFile(filepath.Join("../..", document))
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range missingPaths("../..", string(text)) {
			t.Errorf("%s mentions %s, which does not exist", document, name)
		}
	}
}

// missingPaths returns the paths mentioned in text that do not exist under root.
func missingPaths(root, text string) (names []string) {
	for _, m := range namedFile.FindAllStringSubmatch(text, -1) {
		if gosource.Below("bin", m[1]) || gosource.Below("dist", m[1]) {
			continue // build output
		}
		if _, err := os.Stat(filepath.Join(root, m[1])); err != nil {
			names = append(names, m[1])
		}
	}
	return names
}

// The deployment examples must refer to the newest release in the changelog.
func TestArchVersions(t *testing.T) {
	text, err := os.ReadFile("../../CHANGELOG.md")
	if err != nil {
		t.Fatal(err)
	}
	newest := regexp.MustCompile(`(?m)^## \[(\d\S*)\]`).FindStringSubmatch(string(text))[1]

	named := regexp.MustCompile(`(?:serialspan/serialspan:|version[:=] ?")(\d[\w.]*)`)
	for _, file := range []string{
		"deploy/container/compose.yaml",
		"deploy/home-assistant/serialspan/Dockerfile",
		"deploy/home-assistant/serialspan/config.yaml",
		"deploy/kubernetes/serialspan.yaml",
		"docs/containers.md",
		"tests/packaging/container_test.go",
	} {
		text, err := os.ReadFile(filepath.Join("../..", file))
		if err != nil {
			t.Fatal(err)
		}

		versions := named.FindAllStringSubmatch(string(text), -1)
		if len(versions) == 0 {
			t.Errorf("%s names no version", file)
		}
		for _, v := range versions {
			if v[1] != newest {
				t.Errorf("%s names version %s, the newest is %s", file, v[1], newest)
			}
		}
	}
}

func TestArchDocumentsDetectsViolations(t *testing.T) {
	if got := missingPaths("../..", "`mesh/mesh.go`, `mesh/internal/join`, `mesh/nothing.go`, `garage-zwave`, `bin/serialspan` and `chat/1`"); len(got) != 2 || got[0] != "mesh/nothing.go" || got[1] != "chat/1" {
		t.Errorf("missing paths = %q, want mesh/nothing.go and chat/1", got)
	}
}

// Go packages must stay within the existing top-level directories.
func TestArchTopLevel(t *testing.T) {
	fixed := strings.Fields("bridge cmd configs deploy docs mesh registry tests bin dist")
	entries, err := os.ReadDir("../..")
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		if code, _ := filepath.Glob(filepath.Join("../..", e.Name(), "*", "*.go")); len(code) > 0 && e.Name()[0] != '.' && !slices.Contains(fixed, e.Name()) {
			t.Errorf("%s is a new folder at the top; move its packages into one of %v", e.Name(), fixed)
		}
	}
}

// The README must stay short enough to read at a first visit.
func TestArchReadmeLength(t *testing.T) {
	const limit = 850
	text, err := os.ReadFile("../../README.md")
	if err != nil {
		t.Fatal(err)
	}
	if words := len(strings.Fields(string(text))); words >= limit {
		t.Errorf("README.md has %d words, want fewer than %d", words, limit)
	}
}
