// Command gate runs the tests of this repository and reports on them. The Makefile
// calls it from the repository's root, with the project's build flags in the environment.
//
//	gate quick       make test: what needs Go alone
//	gate rest        make test-all: everything else
//	gate soak 30m    make soak: the randomized tests with fresh seeds, again and again
//
// No test is ever retried. The exit code is 1 if a test or a build failed, if no test
// ran, or, with SERIALSPAN_TEST_REQUIRE=1, if a test was skipped.
//
// plan.go says what runs when, job.go starts the processes, and report.go prints the result.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil {
		if !errors.Is(err, errFailed) {
			fmt.Fprintln(os.Stderr, "gate:", err)
		}
		os.Exit(1)
	}
}

// errFailed ends a run whose report has said what failed.
var errFailed = errors.New("tests failed")

func run(ctx context.Context, args []string) error {
	if len(args) == 0 {
		return errors.New("usage: gate quick | rest | soak DURATION")
	}
	g, err := newGate(ctx)
	if err != nil {
		return err
	}
	defer os.RemoveAll(g.dir)
	last := ""
	switch {
	case args[0] == "quick":
		g.quick(ctx)
		last = fmt.Sprintf(`left out: the race detector, 32 bits, several hosts, virtual machines, packages, Kubernetes, and %d tests that need root or other programs; "make test-all" as root on Debian runs them`, len(g.report.skipped))
	case args[0] == "rest":
		g.rest(ctx)
	case args[0] == "soak" && len(args) == 2:
		length, err := time.ParseDuration(args[1])
		if err != nil {
			return fmt.Errorf("length of the soak: %w; write SOAK=30m", err)
		}
		g.soak(ctx, length)
	default:
		return fmt.Errorf("unknown arguments %q; usage: gate quick | rest | soak DURATION", args)
	}
	require := os.Getenv("SERIALSPAN_TEST_REQUIRE") == "1"
	if last == "" || require {
		g.report.printSkipped(require)
	}
	well := g.report.conclude(require)
	if last == "" {
		g.report.printTimes(os.Getenv("SERIALSPAN_TEST_PHASES"))
	} else {
		fmt.Println(last)
	}
	if !well {
		return errFailed
	}
	return ctx.Err()
}
