package surface

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// File returns the file that lists a release's public surface.
// "go test ./tests/compat -run TestPromisePrograms -update" regenerates it.
func File(t *testing.T, version string) string {
	return filepath.Join(lab.Root(t), "tests/testdata/promise", version+".txt")
}

// Promised returns the lines of a release's File.
func Promised(t *testing.T, version string) []string {
	t.Helper()
	text, err := os.ReadFile(File(t, version))
	if err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSpace(string(text)), "\n")
}

// MissingFrom returns the lines of want that have lacks.
func MissingFrom(have, want []string) []string {
	return slices.DeleteFunc(slices.Clone(want), func(line string) bool {
		return slices.Contains(have, line) || slices.Contains(have, strings.TrimSuffix(line, optional))
	})
}

// unpromised matches the lines of a list that need not stay. Of the Go packages, only those in the GoAPI must.
var unpromised = regexp.MustCompile(`^package `)

// Removed returns the promised lines of a release's list that current lacks.
func Removed(current, list []string) []string {
	return slices.DeleteFunc(MissingFrom(current, list), unpromised.MatchString)
}
