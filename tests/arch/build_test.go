package arch

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/gosource"
	"github.com/serialspan/serialspan/tests/need"
)

// The lab and the release build must use the same flags as the Makefile, because Go recompiles every package for
// each distinct set of flags.
func TestArchSharedBuildFlags(t *testing.T) {
	makefile, err := os.ReadFile("../../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	var parts []string
	for _, match := range regexp.MustCompile(`SHARED_FLAGS [:+]= (.*)`).FindAllSubmatch(makefile, -1) {
		parts = append(parts, string(match[1]))
	}
	flags := strings.ReplaceAll(strings.Join(parts, " "), "$(or $(GOGC),400)", "400")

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

// The caller's GOFLAGS and GOGC must take precedence over the Makefile's. Go uses the last value of a repeated flag.
func TestArchMakeKeepsCallersFlags(t *testing.T) {
	need.Programs(t, "make")
	const profile = "cmd/serialspan/release.pgo"

	for variable, want := range map[string]string{
		"GOFLAGS=":                "GOGC=400' " + profile,
		"GOGC=50":                 "GOGC=50' " + profile,
		"GOFLAGS=-gcflags=all=-N": "-gcflags=all=-N " + profile,
		"GOFLAGS=-pgo=off":        "-pgo=off off",
		"GOFLAGS=-pgo=auto":       "-pgo=auto " + profile,
	} {
		cmd := exec.Command("make", "-s", "-C", "../..", "-f", "Makefile", "-f", "-", "show")
		cmd.Stdin = strings.NewReader("show: ; @echo $$GOFLAGS $(PGO)\n")
		cmd.Env = []string{"PATH=" + os.Getenv("PATH"), "GO=true", variable}
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("run make with %s: %v", variable, err)
		}

		if got := strings.TrimSpace(string(out)); !strings.HasSuffix(got, want) {
			t.Errorf("with %s, the flags and the profile are %q, want them to end in %q", variable, got, want)
		}
	}
}

// No package may contain a default.pgo. Go applies that profile automatically, so go test ./... would compile
// every package twice.
func TestArchNoDefaultProfile(t *testing.T) {
	for _, p := range gosource.Packages(t) {
		if _, err := os.Stat(filepath.Join(p.Dir, "default.pgo")); err == nil && p.Ours() {
			t.Errorf("%s has a default.pgo; name it release.pgo", p.Name())
		}
	}
}
