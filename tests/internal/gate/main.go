// Command gate runs the tests of this repository and reports on them. The Makefile
// calls it from the repository's root, with the project's build flags in the environment.
//
//	gate test          make test: the tests that need only Go
//	gate all LANE      make test-all: all other tests, or selected lanes
//	gate change LANE   make test-change: the part of those lanes that is in the quick gate
//	gate stress NAME   make stress: repeat the named tests under CPU load
//	gate soak 30m      make soak: repeat the randomized tests with new seeds
//	gate fuzz 30s      make fuzz: each fuzz target of each module
//	gate exec PROGRAM  run a test binary with pauses; go test calls it through -exec
//
// With -pause=2.5s before test, stress or exec, each test binary is paused again and again for that long.
//
// No test is ever retried. The exit code is 1 if a test or a build failed, if no test
// ran, or, with SERIALSPAN_TEST_REQUIRE=1, if a test was skipped.
//
// lanes.go defines the lanes, and quick.go the subset that runs for each change. plan.go creates the jobs, and
// job.go runs them. pause.go pauses them. progress.go, report.go and times.go print the progress, results and timings.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	pause := flag.Duration("pause", 0, "pause each test binary repeatedly for this `duration`, such as 2.5s")
	flag.Parse()

	if err := run(ctx, *pause, flag.Args()); err != nil {
		if !errors.Is(err, errFailed) {
			fmt.Fprintln(os.Stderr, "gate:", err)
		}
		os.Exit(1)
	}
}

// errFailed is returned when tests failed and the report has already listed them.
var errFailed = errors.New("tests failed")

const usage = "usage: gate [-pause=DURATION] test | all [LANE] | change [LANE] | stress NAME | soak DURATION | fuzz DURATION | exec PROGRAM"

func run(ctx context.Context, pause time.Duration, args []string) error {
	if len(args) > 1 && args[0] == "exec" {
		return runWithPauses(ctx, pause, args[1:])
	}
	if len(args) == 0 || len(args) > 2 {
		return errors.New(usage)
	}

	began, value := time.Now(), strings.Join(args[1:], "")
	g, err := newGate(ctx, pause)
	if err != nil {
		return err
	}
	defer os.RemoveAll(g.dir)

	last, hasTimes := "", false // the closing line, and whether to print timings
	require := os.Getenv("SERIALSPAN_TEST_REQUIRE") == "1"
	switch args[0] {
	case "test":
		g.test(ctx)
		last = fmt.Sprintf(`left out: full-size simulations, the race detector, 32 bits, several hosts, virtual machines, packages, Kubernetes, and %d tests that need root or other programs; "make test-all" as root on Debian runs them`, len(g.report.skipped))
	case "all", "change":
		chosen, err := chooseLanes(value)
		if err != nil {
			return err
		}
		hasTimes = true
		if args[0] == "all" {
			g.all(ctx, chosen)
		} else {
			last = g.change(ctx, chosen)
		}
	case "stress":
		tests, err := findStressed(".", value)
		if err != nil {
			return err
		}
		last, require = g.stress(ctx, tests, stressTime), true
	case "soak":
		length, err := time.ParseDuration(value)
		if err != nil {
			return fmt.Errorf("length of the soak: %w; write SOAK=30m", err)
		}
		hasTimes = true
		g.soak(ctx, length)
	case "fuzz":
		if !fuzzTime.MatchString(value) {
			return fmt.Errorf("length %q of each target: it is no duration or count; write FUZZ=30s or FUZZ=1000x", value)
		}
		last = fmt.Sprintf("%d fuzz targets", g.fuzz(ctx, value))
	default:
		return fmt.Errorf("unknown arguments %q; %s", args, usage)
	}

	if hasTimes || require {
		g.report.printJobs()
		g.report.printSkipped(require)
	}
	well := g.report.conclude(require)
	if hasTimes {
		g.report.printTimes(os.Getenv("SERIALSPAN_TEST_PHASES"), time.Since(began))
	}
	if last != "" {
		fmt.Println(last)
	}

	if !well {
		return errFailed
	}
	return ctx.Err()
}
