package compat

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/surface"
)

// upToLastDigit finds each line up to its last digit that is not in a comment.
var upToLastDigit = regexp.MustCompile(`(?m)^[^#\n]*[0-9]`)

// TestGoldenBytesAreChecked changes a digit in each line of a copy of each golden file. The
// package's test must pass before that, and fail after it.
func TestGoldenBytesAreChecked(t *testing.T) {
	t.Parallel()
	for _, g := range surface.GoldenFiles {
		t.Run(g.Pkg, func(t *testing.T) {
			dir := t.TempDir()
			program := filepath.Join(dir, "golden.test")
			if out, err := lab.Go(t, "test", "-vet=off", "-ldflags=-s -w", "-c", "-o", program, "./"+g.Pkg).CombinedOutput(); err != nil {
				t.Fatalf("build: %v\n%s", err, out)
			}
			if err := os.CopyFS(filepath.Join(dir, "testdata"), os.DirFS(filepath.Join("../..", g.Pkg, "testdata"))); err != nil {
				t.Fatal(err)
			}

			says := func(want string) {
				t.Helper()
				cmd := exec.CommandContext(t.Context(), program, "-test.v", "-test.run=^"+g.Test+"$")
				cmd.Dir = dir
				if out, _ := cmd.CombinedOutput(); !strings.Contains(string(out), "--- "+want+": "+g.Test+" ") {
					t.Fatalf("want %s of %s with this %s:\n%s", want, g.Test, g.File, out)
				}
			}
			says("PASS")

			path := filepath.Join(dir, "testdata", g.File)
			text, err := os.ReadFile(path)
			if err != nil {
				t.Fatal(err)
			}
			for _, at := range upToLastDigit.FindAllIndex(text, -1) {
				text[at[1]-1] ^= 1 // flipping the lowest bit gives a different digit
			}
			if err := os.WriteFile(path, text, 0o600); err != nil {
				t.Fatal(err)
			}
			says("FAIL")
		})
	}
}
