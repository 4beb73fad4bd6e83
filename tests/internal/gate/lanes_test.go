package main

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/tests/scope"
)

// countJobs counts the jobs that have an argument, by that argument and the variant.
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

// No test may leave the gate: a lane that nobody starts, or a list with an old name, would drop it in silence.
func TestLanesHaveEveryTest(t *testing.T) {
	t.Chdir("../../..")
	g, err := newGate(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(g.dir)
	tests, err := findWholeTests("tests")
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
			t.Errorf("%s runs %d times", name, runs[name])
		}
	}
	for _, name := range slices.Concat([]string{clusterTest, cableTest, setupTest}, building, otherSystems, sleepers, longest, light, enduring, simulated, slowUnits) {
		if !slices.Contains(names, name) && !slices.Contains(g.units, name) {
			t.Errorf("the plan names %s, which does not exist", name)
		}
	}
}

// A plain go test must omit the same packages as make test, and a lane must omit nothing.
func TestOmittedPackagesAreRestricted(t *testing.T) {
	t.Chdir("../../..")
	t.Setenv(scope.AllVariable, "")
	g, err := newGate(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer os.RemoveAll(g.dir)
	const call = "scope.Restrict"
	hasCall := func(file string) bool {
		text, err := os.ReadFile(file)
		return err == nil && strings.Contains(string(text), call)
	}
	for _, name := range g.harness {
		files, _ := filepath.Glob(filepath.Join(name, "*_test.go"))
		if !slices.ContainsFunc(files, hasCall) {
			t.Errorf("make test omits %s, so its TestMain must call %s", name, call)
		}
	}
	out, err := g.command(t.Context(), job{args: []string{"printenv", scope.AllVariable}}).Output()
	if string(out) != "1\n" {
		t.Errorf("a job has %s=%q (%v), want 1", scope.AllVariable, out, err)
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
