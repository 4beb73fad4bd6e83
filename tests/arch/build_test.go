package arch

import (
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
)

// Go compiles every package again for each set of flags. So the lab and the release must repeat the Makefile's.
func TestArchSharedBuildFlags(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	for _, match := range regexp.MustCompile(`GOFLAGS +\+= (.*)`).FindAllSubmatch(makefile, -1) {
		parts = append(parts, string(match[1]))
	}
	flags := strings.Join(parts, " ")

	for file, want := range map[string]string{
		"tests/internal/lab/program.go": strconv.Quote(flags),
		"deploy/release/program.go":     strconv.Quote("GOFLAGS=" + flags),
	} {
		source, err := os.ReadFile(filepath.Join("../..", file))
		if err != nil {
			t.Fatal(err)
		}
		if !strings.Contains(string(source), want) {
			t.Errorf("%s lacks the Makefile's flags, %s", file, want)
		}
	}
}

// Go applies a profile named default.pgo by itself, so go test ./... would compile every package twice.
func TestArchNoDefaultProfile(t *testing.T) {
	for _, p := range gosource.Packages(t) {
		if _, err := os.Stat(filepath.Join(p.Dir, "default.pgo")); err == nil && p.Ours() {
			t.Errorf("%s has a default.pgo; name it release.pgo", p.Name())
		}
	}
}
