package main

import (
	"context"
	"fmt"
	"regexp"
	"strings"
)

// fuzzTime matches the values of go test's -fuzztime: a duration, or a count of runs.
var fuzzTime = regexp.MustCompile(`^(([0-9.]+(ms|s|m|h))+|[0-9]+x)$`)

// findFuzzTargets returns the fuzz targets below root, in all modules.
func findFuzzTargets(root string) ([]testFunction, error) {
	return findFunctions(root, func(name string) bool { return strings.HasPrefix(name, "Fuzz") })
}

// fuzz implements make fuzz. It runs each target with -fuzztime=length, continues after failures, and returns the
// number of targets.
func (g *gate) fuzz(ctx context.Context, length string) int {
	targets, err := findFuzzTargets(".")
	if err != nil {
		g.report.broken("find the fuzz targets", err.Error())
	}
	for _, t := range targets {
		j := job{dir: t.dir, args: []string{"go", "test", "-vet=off", "-run=^$", "-fuzz=^" + t.name + "$", "-fuzztime=" + length, "."}}
		out, err := g.command(ctx, j).CombinedOutput() // Go finds the module from the job's directory
		switch name := t.dir + " " + t.name; {
		case ctx.Err() != nil:
		case foundNothing(string(out), err):
			g.report.pass(name)
		default:
			g.report.broken(name, fmt.Sprintf("%v\n%s", err, out))
		}
	}
	return len(targets)
}

// foundNothing reports whether go test has fuzzed a target without a failure.
func foundNothing(out string, err error) bool {
	return strings.Contains(out, "fuzz: elapsed: ") && err == nil
}
