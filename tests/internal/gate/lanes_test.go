package main

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

// sharedGate lists the repository's packages once for all tests, because that takes a second or two.
var sharedGate = sync.OnceValues(func() (*gate, error) {
	g, err := newGate(context.Background(), 0)
	if err != nil {
		return nil, err
	}
	return g, os.RemoveAll(g.dir) // these tests only plan jobs, so they need no files
})

// repositoryGate changes to the repository's root and returns its gate, which the test must not modify.
func repositoryGate(t *testing.T) *gate {
	t.Helper()
	t.Chdir("../../..")
	g, err := sharedGate()
	if err != nil {
		t.Fatal(err)
	}
	return g
}

// countJobs counts how many jobs use each argument, keyed by argument and variant.
func countJobs(l lanes) map[string]int {
	runs := map[string]int{}
	for _, queues := range l {
		for _, q := range queues {
			for _, j := range slices.Concat(q.first, q.jobs) {
				for _, arg := range j.args {
					runs[withVariant(arg, j.variant)]++
				}
			}
		}
	}
	return runs
}

// Every test must run in exactly one lane. A lane that is never started, or an outdated name in a list, would
// silently drop tests.
func TestLanesHaveEveryTest(t *testing.T) {
	g := repositoryGate(t)
	tests, err := findWholeTests(g.endToEnd)
	if err != nil {
		t.Fatal(err)
	}

	lanes := g.allLanes(tests, "386")
	if got := slices.Sorted(maps.Keys(lanes)); !slices.Equal(got, slices.Sorted(slices.Values(laneNames))) {
		t.Errorf("there are jobs for the lanes %v, but the gate starts %v", got, laneNames)
	}

	runs := countJobs(lanes)
	var want, names []string
	for _, test := range tests {
		want, names = append(want, "-test.run=^"+test.name+"$"), append(names, test.name)
	}
	for _, name := range g.units {
		want = append(want, name+" (race)", name+" (386)")
	}
	for _, name := range g.harness {
		runs[name] += runs[name+" (race)"]
		want = append(want, name)
	}
	for _, name := range want {
		if runs[name] != 1 {
			t.Errorf("%s runs %d times, want once", name, runs[name])
		}
	}

	for _, name := range slices.Concat([]string{clusterTest, chartUpgradeTest, declaredTest, cableTest, setupTest}, building, otherSystems, sleepers, longest, light, enduring, simulated, slowUnits) {
		if !slices.Contains(names, name) && !slices.Contains(g.units, name) {
			t.Errorf("the plan names %s, which does not exist", name)
		}
	}
}

// testsMention reports whether a test file of a package contains the text.
func testsMention(dir, text string) bool {
	files, _ := filepath.Glob(filepath.Join(dir, "*_test.go"))
	return slices.ContainsFunc(files, func(file string) bool {
		source, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(source), text)
	})
}

// A plain go test must omit the same packages as make test, and a lane must omit nothing.
func TestOmittedPackagesAreRestricted(t *testing.T) {
	g := repositoryGate(t)
	t.Setenv(scope.AllVariable, "")
	const call = "scope.Restrict"
	for _, name := range g.harness {
		if !testsMention(name, call) {
			t.Errorf("make test omits %s, so its TestMain must call %s", name, call)
		}
	}

	for _, name := range g.endToEnd {
		if name != "./tests" && !testsMention(name, call+"(scope.None)") {
			t.Errorf("make test omits %s, so its TestMain must call %s(scope.None)", name, call)
		}
		if !testsMention(name, "goleak.VerifyTestMain(m)") {
			t.Errorf("the TestMain of %s must call goleak.VerifyTestMain", name)
		}
	}

	out, err := g.command(t.Context(), job{args: []string{"printenv", scope.AllVariable}}).Output()
	if string(out) != "1\n" {
		t.Errorf("a job has %s=%q (%v), want 1", scope.AllVariable, out, err)
	}

	plain := g.plainTests()
	plain.args = []string{"printenv", scope.AllVariable}
	out, err = g.command(t.Context(), plain).Output()
	if string(out) != "\n" {
		t.Errorf("make test has %s=%q (%v), so it would run all tests of ./tests", scope.AllVariable, out, err)
	}
}

// make test and make test-change divide the tests of each package between them. Each test must run in exactly
// one of the two, and a plain go test must omit the same tests as make test.
func TestEachSizeRunsOnce(t *testing.T) {
	g := repositoryGate(t)
	inMakeTest := countJobs(lanes{"": {{jobs: []job{g.plainTests()}}}})
	for _, arg := range append([]string{"-short", "-skip=" + scope.FullSize, "./tests", "./tests/arch"}, g.units...) {
		if inMakeTest[arg] != 1 {
			t.Errorf("make test has the argument %s %d times, want once", arg, inMakeTest[arg])
		}
	}

	if !slices.Contains(g.fullSize, "./mesh") {
		t.Errorf("found full-size tests in %v, want ./mesh among them", g.fullSize)
	}
	for target, l := range map[string]lanes{"test-change": g.lanesOf(quickPart(nil, g.units)), "test-all": g.allLanes(nil, "386")} {
		runs := countJobs(l)
		for _, arg := range append([]string{"-short", "-run=" + scope.FullSize}, g.fullSize...) {
			if n := runs[arg+" (full size)"]; n != 1 {
				t.Errorf("the full-size job of make %s has the argument %s %d times, want once", target, arg, n)
			}
		}
		if runs["-race (full size)"] > 0 {
			t.Errorf("the full-size job of make %s uses the race detector", target)
		}
	}

	for _, name := range g.fullSize {
		if !testsMention(name, "scope.OmitFullSize()") {
			t.Errorf("%s has a full-size test, so its TestMain must call scope.OmitFullSize", name)
		}
		if !testsMention(name, "seeds.") && !testsMention(name, "scope.IsShort") {
			t.Errorf("%s must use tests/seeds or scope.IsShort; see scope.OmitFullSize", name)
		}
	}
}

func TestLanesAreListed(t *testing.T) {
	for file, pattern := range map[string]string{
		".github/workflows/gate.yaml": `(?m)^ +- test-all LANE=(\w+)$`,
		"docs/development/testing.md": "(?m)^\\| `([a-z]+)` \\|",
	} {
		text, err := os.ReadFile(filepath.Join("../../..", file))
		if err != nil {
			t.Fatal(err)
		}
		var listed []string
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(string(text), -1) {
			listed = append(listed, match[1])
		}
		if !slices.Equal(listed, laneNames) {
			t.Errorf("%s has the lanes %v, want %v", file, listed, laneNames)
		}
	}
}

func TestChooseLanes(t *testing.T) {
	for text, want := range map[string][]string{"": laneNames, "hosts": {"hosts"}, "units,builds,units": {"builds", "units"}} {
		if got, err := chooseLanes(text); err != nil || !slices.Equal(got, want) {
			t.Errorf("LANE=%s gives %v, %v; want %v", text, got, err, want)
		}
	}
	if _, err := chooseLanes("host"); err == nil || !strings.Contains(err.Error(), "hosts") {
		t.Errorf("LANE=host gives %v, want an error that lists the lanes", err)
	}
}
