package main

import (
	"bufio"
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"
)

// progressInterval is the time between two lines of progress.
const progressInterval = 15 * time.Second

// progress tells the user that make test is still working. With an empty build cache, minutes pass before the first
// test ends.
type progress struct {
	report   *report
	compiled atomic.Int64 // number of packages compiled so far
}

// start prints a line after each progressInterval, until stop is called.
func (p *progress) start() (stop func()) {
	began, stopped := time.Now(), make(chan struct{})
	var printer sync.WaitGroup
	printer.Go(func() {
		for {
			select {
			case <-time.After(progressInterval):
				p.report.print(fmt.Sprintf("...\t%v: %s\n", time.Since(began).Round(time.Second), p.describe()))
			case <-stopped:
				return
			}
		}
	})

	return func() {
		close(stopped)
		printer.Wait()
	}
}

func (p *progress) describe() string {
	if passed := p.report.countPassed(); passed > 0 {
		return fmt.Sprintf("%d tests have passed so far", passed)
	}
	return fmt.Sprintf("compiling, %d packages so far", p.compiled.Load())
}

// compile compiles all packages without their tests, and counts them in p. Some tests run go themselves, and would
// otherwise compile the same packages at the same time as go test. It leaves all errors for go test to report.
func (g *gate) compile(ctx context.Context, p *progress) {
	// Unlike go build, go list -export links nothing. With -v, it names each package that is not in the cache.
	cmd := g.command(ctx, job{args: []string{"go", "list", "-export", "-v", "./..."}})
	names, err := cmd.StderrPipe()
	if err != nil || cmd.Start() != nil {
		return
	}

	for lines := bufio.NewScanner(names); lines.Scan(); {
		p.compiled.Add(1)
	}
	_ = cmd.Wait()
}
