package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	kubeModule = "cmd/serialspan-kube"
	// quickTests are the tests of ./tests that need nothing but Go.
	quickTests = "^Test(Arch.*|Scripts|Demo|DemoOnce)$"
	// waitingAtOnce is how many whole-program tests run side by side. They mostly wait, but
	// each virtual machine takes a processor while it boots.
	waitingAtOnce = 4
	// soakFactor is how many times as many seeds a soak gives each loop.
	soakFactor = 10
)

// building are the tests of ./tests that mostly compile. They get a low priority.
var building = []string{"TestBuildIsReproducible", "TestRelease", "TestGoldenBytesAreChecked"}

// clusterTest has no neighbours but builds. It runs Kubernetes and two virtual machines at once, and
// Z-Wave JS gives up on a stick whose machine gets no processor for seconds.
const clusterTest = "TestKubernetes"

// longest are the tests of ./tests that start first, so that none of them ends a phase alone.
var longest = []string{"TestNATForgets", "TestZWaveLate", "TestClocks"}

// enduring are the tests of ./tests that wait for about ten minutes in a soak. They have a queue of their
// own, so that they end before the soak does.
var enduring = []string{"TestProgramsOnUSB", "TestModbusThroughCuts"}

// gate is one run.
type gate struct {
	report  *report
	dir     string   // temporary
	env     []string // of all jobs
	units   []string // packages whose tests need nothing but Go
	harness []string // packages below tests/ whose tests start hosts and virtual machines
	race    bool     // there is a C compiler, which the race detector needs
	private bool     // a job can have a mount namespace
}

func newGate(ctx context.Context) (*gate, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w; see what \"go vet ./...\" says", err)
	}
	g := &gate{report: newReport(os.Stdout), env: []string{"RAPID_SEED=1", "RAPID_NOFAILFILE=true"}}
	for name := range strings.FieldsSeq(string(out)) {
		switch name = "." + strings.TrimPrefix(name, module); {
		case name == "./tests":
		case strings.HasPrefix(name, "./tests/") && name != "./tests/seeds" && name != "./tests/internal/gate":
			g.harness = append(g.harness, name)
		default:
			g.units = append(g.units, name)
		}
	}
	_, err = exec.LookPath("cc")
	g.race = err == nil
	g.private = exec.CommandContext(ctx, "unshare", "--mount", "sh", "-ec", isolate, "sh", "true").Run() == nil
	g.dir, err = os.MkdirTemp("", "serialspan-gate-")
	return g, err
}

// quick is make test. Go caches the results of the unit tests. It can't see what the tests of
// ./tests depend on, so these always run.
func (g *gate) quick(ctx context.Context) {
	g.phase(ctx, "unit tests", queue{jobs: []job{goTest("", g.units, "-short")}})
	g.phase(ctx, "scripts, architecture, demo", queue{jobs: []job{goTest("", []string{"./tests"}, "-short", "-count=1", "-run", quickTests)}})
}

// rest is make test-all.
func (g *gate) rest(ctx context.Context) {
	tests, ok := g.prepare(ctx)
	if !ok {
		return
	}
	cluster := []job{goTest("", []string{"./tests/internal/kube"}, "-count=1")}
	builds := []job{crossBuild("arm64"), crossBuild("arm")}
	var waiting, alone []job
	for _, t := range tests {
		switch j := g.whole(t.name); {
		case slices.Contains(building, t.name):
			j.nice = lowest
			builds = append(builds, j)
		case t.name == clusterTest:
			cluster = append(cluster, j)
		case t.parallel:
			waiting = append(waiting, j)
		default:
			alone = append(alone, j)
		}
	}
	for _, name := range g.harness {
		j := g.raced([]string{name})
		j.nice = 0
		if name != "./tests/internal/kube" {
			waiting = append(waiting, j)
		}
	}
	g.phase(ctx, "Kubernetes, and builds", queue{jobs: cluster}, queue{jobs: builds})
	g.phase(ctx, "side by side", queue{jobs: waiting, atOnce: waitingAtOnce})
	// Some unit tests have real timeouts, so they don't run beside virtual machines.
	others := slices.DeleteFunc(slices.Clone(g.units), func(name string) bool { return name == "./mesh" })
	g.phase(ctx, "race detector, 32 bits", queue{jobs: []job{g.raced(others), g.narrow(ctx), kubeTests()}})
	// The tests of mesh take one processor for minutes. They run in virtual time, so they can take
	// only what the tests that bound a time leave idle.
	simulation := g.raced([]string{"./mesh"})
	simulation.nice = lowest
	g.phase(ctx, "one by one, since they bound a time", queue{jobs: alone}, queue{jobs: []job{simulation}})
}

// soak runs rounds of tests with fresh seeds and in a fresh order. It stops those that still run after length.
func (g *gate) soak(ctx context.Context, length time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	tests, ok := g.prepare(ctx)
	if !ok {
		return
	}
	g.env = []string{"RAPID_NOFAILFILE=true", "SERIALSPAN_SOAK=1"}
	long := []string{fmt.Sprint("SERIALSPAN_SOAK=", soakFactor), fmt.Sprint("RAPID_CHECKS=", 100*soakFactor)}
	for round := 1; ctx.Err() == nil; round++ {
		var jobs, lasting []job
		for _, name := range g.units {
			many := goTest("long", []string{name}, "-count=1", "-shuffle=on")
			many.env, many.private = long, true
			jobs = append(jobs, many, g.raced([]string{name}))
		}
		for _, t := range tests {
			if slices.Contains(enduring, t.name) {
				lasting = append(lasting, g.whole(t.name))
			} else if t.seeded {
				jobs = append(jobs, g.whole(t.name))
			}
		}
		rand.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
		jobs = slices.Insert(jobs, 0, g.withRace(kubeTests()))
		g.phase(ctx, fmt.Sprint("round ", round), queue{jobs: jobs, atOnce: 2}, queue{jobs: lasting})
	}
}

// prepare compiles the tests of ./tests and returns those that make test leaves out.
func (g *gate) prepare(ctx context.Context) (tests []wholeTest, ok bool) {
	g.env = append(g.env, "SERIALSPAN_TEST_RUN="+g.dir)
	if !g.race {
		fmt.Println("gate: no C compiler, so without the race detector")
	}
	tests, err := findWholeTests("tests")
	if err != nil {
		g.report.broken("find the tests of ./tests", err.Error())
		return nil, false
	}
	compile := job{args: []string{"go", "test", "-vet=off", "-c", "-o", filepath.Join(g.dir, "tests.test"), "./tests"}}
	g.phase(ctx, "build", queue{jobs: []job{g.withRace(compile)}})
	return tests, g.report.failed == 0
}

// queue is jobs that start in order.
type queue struct {
	jobs   []job
	atOnce int // 0 means 1
}

// phase works through the queues, all at the same time.
func (g *gate) phase(ctx context.Context, name string, queues ...queue) {
	began := time.Now()
	var all sync.WaitGroup
	for _, q := range queues {
		next := make(chan job, len(q.jobs))
		for _, j := range q.jobs {
			next <- j
		}
		close(next)
		for range max(1, q.atOnce) {
			all.Go(func() {
				for j := range next {
					if ctx.Err() == nil {
						g.run(ctx, j)
					}
				}
			})
		}
	}
	all.Wait()
	g.report.phases = append(g.report.phases, timed{name, time.Since(began)})
}

// goTest tests packages. make lint runs vet, so go test doesn't.
func goTest(variant string, packages []string, flags ...string) job {
	return job{variant: variant, events: true, args: slices.Concat([]string{"go", "test", "-json", "-vet=off", "-timeout=40m"}, flags, packages)}
}

// raced tests packages under the race detector, on one processor. Go 1.26 crashes under it
// where two processors fire timers of one synctest bubble at once: runtime.(*timer).maybeRunChan
// uses the bubble's one race context on both. narrow runs the same tests on all processors,
// and with all their seeds: the race detector makes them several times slower.
func (g *gate) raced(packages []string) job {
	j := goTest("race", packages, "-count=1", "-shuffle=on", "-short", "-cpu=1")
	j.nice, j.private = low, true
	return g.withRace(j)
}

func (g *gate) withRace(j job) job {
	if g.race {
		j.args = slices.Insert(slices.Clone(j.args), slices.Index(j.args, "test")+1, "-race")
		j.env = append(slices.Clone(j.env), "CGO_ENABLED=1")
	}
	return j
}

// narrow runs the unit tests as 32-bit programs, as many Raspberry Pis do. Where this machine
// can't run those, it runs them as they are.
func (g *gate) narrow(ctx context.Context) job {
	j := goTest("", g.units, "-count=1", "-shuffle=on")
	j.nice, j.private = low, true
	probe := exec.CommandContext(ctx, "go", "test", "-vet=off", "./tests/seeds")
	probe.Env = append(os.Environ(), "GOARCH=386")
	if runtime.GOARCH == "amd64" && probe.Run() == nil {
		j.variant, j.env = "386", []string{"GOARCH=386"}
	}
	return j
}

func kubeTests() job {
	j := goTest("", []string{"./..."}, "-count=1", "-shuffle=on")
	j.dir, j.nice, j.private = kubeModule, low, true
	return j
}

// crossBuild compiles the agent for another architecture, as a release does.
func crossBuild(arch string) job {
	return job{args: []string{"go", "build", "-o", os.DevNull, "./cmd/serialspan"}, env: []string{"GOARCH=" + arch, "GOARM=6", "GOGC=400"}, nice: lowest}
}

// whole runs one test of ./tests, in a process of its own.
func (g *gate) whole(name string) job {
	return job{dir: "tests", events: true, private: true, args: []string{
		"go", "tool", "test2json", "-t", "-p", module + "/tests",
		filepath.Join(g.dir, "tests.test"), "-test.v=test2json", "-test.paniconexit0", "-test.timeout=60m", "-test.parallel=4", "-test.run=^" + name + "$",
	}}
}
