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
	// stressTime is the time limit for make stress, excluding compilation.
	stressTime = 5 * time.Minute
	// wholeRepeats is the maximum number of runs for an end-to-end test.
	wholeRepeats = 10
	// unitRepeats is the maximum number of runs for any other test.
	unitRepeats = 100
	// pausedCopies is how many runs of such a test overlap if there are pauses. A short test is paused nearly all
	// the time, so a single copy would finish only a few runs.
	pausedCopies = 10
)

// findStressed returns the tests under root that are named in text, the comma-separated value of RUN. A name can
// match tests in several packages.
func findStressed(root, text string) ([]testFunction, error) {
	if text == "" {
		return nil, errors.New("no test is named; write make stress RUN=TestCuts or RUN=TestCuts,TestSIGHUP")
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

// stress implements make stress. It keeps every CPU busy and runs the tests round-robin with the gate's pauses, until
// one fails, all reach their run limit, or length has nearly passed. It returns a summary of the runs.
//
// A test is restarted only if its slowest run so far would finish with a tenth of length to spare. A test that is
// still running at the deadline is therefore treated as hung.
func (g *gate) stress(ctx context.Context, tests []testFunction, length time.Duration) string {
	g.shareBuilds()
	g.run(ctx, job{args: []string{"go", "tool", "-n", "test2json"}}) // Go compiles the tool at its first use
	programs := map[string]string{}                                  // test binaries by directory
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
			repeats, copies := g.stressCounts(t)
			isDone := round*copies >= repeats || (round > 0 && time.Until(end) < slowest[i]+length/10)
			if isDone || ctx.Err() != nil || g.report.failed > 0 || len(g.report.skipped) > 0 {
				continue
			}

			passed := g.report.passed
			took := g.runCopies(ctx, g.compiledTest(programs[t.dir], t), copies)
			slowest[i] = max(slowest[i], took)
			switch {
			case errors.Is(ctx.Err(), context.DeadlineExceeded):
				g.report.broken(t.dir+" "+t.name, fmt.Sprintf("it hangs or is too slow: the time was over after %v of its run", took.Round(time.Second)))
			case ctx.Err() == nil && g.report.failed == 0 && g.report.passed > passed:
				runs[i] += copies
			}
		}
	}

	return g.countRuns(tests, runs)
}

// stressCounts returns the maximum number of runs for a test, and how many of them run at once.
func (g *gate) stressCounts(t testFunction) (repeats, copies int) {
	switch {
	case isEndToEnd(t.dir):
		return wholeRepeats, 1
	case g.pause == 0:
		return unitRepeats, 1
	}
	return unitRepeats, pausedCopies
}

// runCopies runs several copies of a job at once, and returns how long the slowest one took.
func (g *gate) runCopies(ctx context.Context, j job, copies int) time.Duration {
	began := time.Now()
	var all sync.WaitGroup
	for range copies {
		all.Go(func() { g.run(ctx, j) })
	}
	all.Wait()
	return time.Since(began)
}

// countRuns returns a line for each test with its number of passing runs. A test that never passed counts as a
// failure.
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
