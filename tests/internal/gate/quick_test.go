package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
)

// The quick gate must run every test and package in its lists, so that a rename cannot silently drop one. It must
// not pick up new tests automatically.
func TestQuickPart(t *testing.T) {
	g := repositoryGate(t)
	all, err := findWholeTests(g.endToEnd)
	if err != nil {
		t.Fatal(err)
	}
	tests, units := quickPart(append(all, wholeTest{name: "TestNew", parallel: true}), g.units)
	runs := countJobs(g.lanesOf(tests, units))

	for _, name := range quickTests {
		if n := runs["-test.run=^"+name+"$"]; n != 1 {
			t.Errorf("%s runs %d times, want once", name, n)
		}
	}
	for _, name := range append(slices.Clone(quickRaced), "./bridge/attach/internal/sockport") {
		if n := runs[name+" (race)"]; n != 1 {
			t.Errorf("%s runs %d times under the race detector, want once", name, n)
		}
	}

	for _, arg := range []string{"-test.run=^TestNew$", "./mesh (race)", "./bridge/intercept/internal/ptyuart (race)", "./bridge/use (386)"} {
		if runs[arg] != 0 {
			t.Errorf("the quick gate includes %s, want it left out", arg)
		}
	}
}

// If make test omits a single test of a package, make test-change must run that package.
func TestOmittedTestsAreInTheQuickGate(t *testing.T) {
	g := repositoryGate(t)
	_, quick := quickPart(nil, g.units)
	for _, name := range g.units {
		if testsMention(name, "\tscope.Omit(") && !slices.Contains(quick, name) {
			t.Errorf("%s calls scope.Omit, so it must be in quickRaced", name)
		}
	}
}

// TestScriptRunsQuickGate runs .ci/run on a release commit, with a make that prints its arguments and fails for lint.
func TestScriptRunsQuickGate(t *testing.T) {
	script, err := os.ReadFile("../../../.ci/run")
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	if err := os.Mkdir(filepath.Join(dir, ".ci"), 0o700); err != nil {
		t.Fatal(err)
	}
	files := map[string]string{".ci/run": string(script), "CHANGELOG.md": "## [0.3.0] - 2026-12-27\n", "make": "#!/bin/sh\necho $2 $3\n[ $2 != lint ]\n"}
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	cmd := exec.CommandContext(t.Context(), "sh", filepath.Join(dir, ".ci/run"))
	cmd.Env = append(os.Environ(), "SERIALSPAN_TEST_TOOLS=1", "PATH="+dir+":"+os.Getenv("PATH"))
	const want = "lint LANE=\ntest LANE=\ntest-change LANE=\n"
	if out, err := cmd.CombinedOutput(); err == nil || string(out) != want {
		t.Errorf(".ci/run returned %v and printed %q; want a failure after %q", err, out, want)
	}
}
