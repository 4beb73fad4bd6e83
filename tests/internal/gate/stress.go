package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// stressTime bounds the repeats of make stress. Compiling the tests comes before it.
	stressTime = 5 * time.Minute
	// wholeRepeats is how often a test of ./tests runs in that time at most.
	wholeRepeats = 10
	// unitRepeats is the same for any other test.
	unitRepeats = 100
)

// findStressed returns the tests below root that a value of RUN names, with commas between them.
// Tests of several packages can have the same name.
func findStressed(root, text string) ([]testFunction, error) {
	if text == "" {
		return nil, errors.New("no test is named; write make stress RUN=TestCuts or RUN=TestCuts,TestHangup")
	}
	names := strings.Split(text, ",")
	tests, err := findFunctions(root, func(name string) bool { return isTest(name) && slices.Contains(names, name) })
	if err != nil {
		return nil, fmt.Errorf("find the tests: %w", err)
	}
	for _, name := range names {
		if !slices.ContainsFunc(tests, func(t testFunction) bool { return t.name == name }) {
			return nil, fmt.Errorf("no package has a test %q; RUN takes whole names of test functions, with commas between them", name)
		}
	}
	return tests, nil
}

// stress is make stress. It runs the tests in turns beside a busy loop on each processor, until one fails,
// all have had their repeats, or length is nearly over. It returns a text that counts the runs of each.
//
// A test runs again only if its slowest run would end with a tenth of length to spare. So a run that
// lasts until the end counts as hung.
func (g *gate) stress(ctx context.Context, tests []testFunction, length time.Duration) string {
	g.shareBuilds()
	g.run(ctx, job{args: []string{"go", "tool", "-n", "test2json"}}) // Go compiles the tool at its first use
	programs := map[string]string{}                                  // by folder
	for _, t := range tests {
		if programs[t.dir] == "" {
			programs[t.dir] = filepath.Join(g.dir, fmt.Sprint(len(programs), ".test"))
			g.run(ctx, job{dir: t.dir, args: []string{"go", "test", "-vet=off", "-c", "-o", programs[t.dir]}})
		}
	}
	var loops sync.WaitGroup
	defer loops.Wait()
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	for range runtime.GOMAXPROCS(0) {
		loops.Go(func() {
			for ctx.Err() == nil {
			}
		})
	}
	end, _ := ctx.Deadline()
	runs, slowest := make([]int, len(tests)), make([]time.Duration, len(tests))
	for round := range unitRepeats {
		for i, t := range tests {
			isDone := (t.dir == "tests" && round >= wholeRepeats) || (round > 0 && time.Until(end) < slowest[i]+length/10)
			if isDone || ctx.Err() != nil || g.report.failed > 0 || len(g.report.skipped) > 0 {
				continue
			}
			passed := g.report.passed
			took := g.run(ctx, compiledTest(programs[t.dir], t)).took
			slowest[i] = max(slowest[i], took)
			switch {
			case errors.Is(ctx.Err(), context.DeadlineExceeded):
				g.report.broken(t.dir+" "+t.name, fmt.Sprintf("it hangs or is too slow: the time was over after %v of its run", took.Round(time.Second)))
			case ctx.Err() == nil && g.report.failed == 0 && g.report.passed > passed:
				runs[i]++
			}
		}
	}
	return g.countRuns(tests, runs)
}

// countRuns returns a line for each test with the number of its runs that passed. A test without
// such a run has proved nothing, so it fails.
func (g *gate) countRuns(tests []testFunction, runs []int) string {
	var lines []string
	hasFailed := g.report.failed > 0
	for i, t := range tests {
		lines = append(lines, fmt.Sprintf("%4d runs passed: %s %s", runs[i], t.dir, t.name))
		if runs[i] == 0 && !hasFailed {
			g.report.broken(t.dir+" "+t.name, "it has not passed once: it was skipped, or is for another system")
		}
	}
	return strings.Join(lines, "\n")
}
