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

	"github.com/serialspan/serialspan/tests/scope"
)

const (
	kubeModule = "cmd/serialspan-kube"
	// hangLimit ends a job that hangs. From empty caches a job in the background can take over an hour.
	hangLimit = "2h"
	// soakFactor is how many times as many seeds a soak gives each loop.
	soakFactor = 10
	// packagesAtOnce is how many packages make test runs side by side, at least. Many tests wait in real time,
	// so Go's default of one package for each processor would leave a small machine half idle.
	packagesAtOnce = 4
	// fewerCollections trades memory for processor time, because the simulations allocate a lot.
	fewerCollections = "GOGC=200"
)

// enduring are the tests of ./tests that wait for about ten minutes in a soak. They have a queue of their
// own, so that they end before the soak does.
var enduring = []string{"TestProgramsOnUSB", "TestModbusThroughCuts", "TestZigbee", "TestStandby"}

// guaranteesTest plays random faults against real agents. It needs little processor time, so a soak runs it beside
// all other tests.
const guaranteesTest = "TestGuarantees"

// gate is one run.
type gate struct {
	report   *report
	dir      string   // temporary
	env      []string // of all jobs
	units    []string // packages whose tests need nothing but Go
	fullSize []string // those of units that have full-size tests
	harness  []string // packages below tests/ whose tests start hosts and virtual machines
	race     bool     // there is a C compiler, which the race detector needs
	private  bool     // a job can have a mount namespace
	counted  bool     // each job gets a control group, which counts its processor time
}

func newGate(ctx context.Context) (*gate, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-buildvcs=false", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w; see what \"go vet ./...\" says", err)
	}
	g := &gate{report: newReport(os.Stdout), env: []string{"RAPID_SEED=1", "RAPID_NOFAILFILE=true"}}
	for name := range strings.FieldsSeq(string(out)) {
		switch name = "." + strings.TrimPrefix(name, module); {
		case name == "./tests", name == "./tests/arch":
		case strings.HasPrefix(name, "./tests/") && !slices.Contains([]string{"./tests/scope", "./tests/seeds", "./tests/wait", "./tests/internal/gate"}, name):
			g.harness = append(g.harness, name)
		default:
			g.units = append(g.units, name)
		}
	}
	g.fullSize, err = findFullSizePackages(g.units)
	if err != nil {
		return nil, fmt.Errorf("find the full-size tests: %w", err)
	}
	_, err = exec.LookPath("cc")
	g.race = err == nil
	g.private = exec.CommandContext(ctx, "unshare", "--mount", "sh", "-ec", isolate, "sh", "true").Run() == nil
	g.dir, err = os.MkdirTemp("", "serialspan-gate-")
	return g, err
}

// test is make test.
func (g *gate) test(ctx context.Context) {
	p := &progress{report: g.report}
	stop := p.start()
	defer stop()

	g.compile(ctx, p)
	g.phase(ctx, phase{name: "make test"}, queue{jobs: []job{g.plainTests()}})
}

// plainTests runs the same tests as go test ./..., in one job, so that tests that wait overlap with tests that
// compute. Go caches the results of the unit tests. It cannot see what the tests of ./tests and ./tests/arch depend
// on, so scope.Restrict keeps their results out of the cache.
func (g *gate) plainTests() job {
	// The slowest packages start first, so that none of them runs alone at the end.
	first := slices.Concat([]string{"./mesh"}, slowUnits, []string{"./tests", "./tests/arch"})
	rest := slices.DeleteFunc(slices.Clone(g.units), func(name string) bool { return slices.Contains(first, name) })
	atOnce := fmt.Sprint("-p=", max(packagesAtOnce, runtime.GOMAXPROCS(0)))
	j := goTest("plain tests", "", slices.Concat(first, rest), "-short", "-skip="+scope.FullSize, atOnce)
	j.env = []string{scope.AllVariable + "=", fewerCollections}
	return j
}

// fullSizeTests runs the full-size tests, which plainTests omits. It uses the same seeds, and Go caches its
// results too.
func (g *gate) fullSizeTests() job {
	j := goTest("simulations", "full size", g.fullSize, "-short", "-run="+scope.FullSize)
	j.env = []string{fewerCollections}
	return j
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
		var jobs, lasting, guarantees []job
		for _, name := range g.units {
			many := goTest(name, "long", []string{name}, "-count=1", "-shuffle=on")
			many.env, many.private = long, true
			jobs = append(jobs, many, niced(g.raced(name, []string{name})))
		}
		for _, t := range tests {
			switch {
			case t.name == guaranteesTest:
				guarantees = append(guarantees, g.whole(t.name))
			case slices.Contains(enduring, t.name):
				lasting = append(lasting, g.whole(t.name))
			case t.seeded:
				jobs = append(jobs, g.whole(t.name))
			}
		}
		rand.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
		jobs = slices.Insert(jobs, 0, niced(g.withRace(kubeTests())))
		g.phase(ctx, phase{name: fmt.Sprint("round ", round)}, queue{jobs: jobs, atOnce: 2}, queue{jobs: lasting}, queue{jobs: guarantees})
	}
}

// shareBuilds lets the jobs of this run share the programs of lab.Built.
func (g *gate) shareBuilds() { g.env = append(g.env, "SERIALSPAN_TEST_RUN="+g.dir) }

// prepare compiles the tests of ./tests and returns those that make test leaves out.
func (g *gate) prepare(ctx context.Context) (tests []wholeTest, ok bool) {
	g.shareBuilds()
	_, err := runInGroup(exec.Command("true"), 0)
	g.counted = err == nil
	if !g.counted {
		fmt.Printf("gate: no control groups, so processor times lack daemons and machines: %v\n", err)
	}
	if !g.race {
		fmt.Println("gate: no C compiler, so without the race detector")
	}
	tests, err = findWholeTests("tests")
	if err != nil {
		g.report.broken("find the tests of ./tests", err.Error())
		return nil, false
	}
	compile := job{name: "the tests of ./tests", args: []string{"go", "test", "-vet=off", "-c", "-o", filepath.Join(g.dir, "tests.test"), "./tests"}}
	g.phase(ctx, phase{name: "compile"}, queue{jobs: []job{g.withRace(compile)}})
	return tests, g.report.failed == 0
}

// queue is jobs that start in order.
type queue struct {
	first  []job // these end before any other job of the phase starts
	jobs   []job
	atOnce int // 0 means 1
}

// phase is a lane, or another stretch of a run.
type phase struct {
	name       string
	background bool // its jobs get only the processor time that other jobs leave idle
}

// phase works through the queues, all at the same time.
func (g *gate) phase(ctx context.Context, p phase, queues ...queue) {
	began := time.Now()
	var (
		all  sync.WaitGroup
		mu   sync.Mutex
		jobs []timed
	)
	run := func(j job) {
		if ctx.Err() != nil {
			return
		}
		if p.background {
			j.nice = idle
		}
		times := g.run(ctx, j)
		mu.Lock()
		defer mu.Unlock()
		jobs = append(jobs, times)
	}
	for _, q := range queues {
		for _, j := range q.first {
			run(j)
		}
	}
	for _, q := range queues {
		next := make(chan job, len(q.jobs))
		for _, j := range q.jobs {
			next <- j
		}
		close(next)
		for range max(1, q.atOnce) {
			all.Go(func() {
				for j := range next {
					run(j)
				}
			})
		}
	}
	all.Wait()
	g.report.phaseEnded(p.name, time.Since(began), jobs)
}

// goTest tests packages. make lint runs vet, so go test doesn't.
func goTest(name, variant string, packages []string, flags ...string) job {
	return job{name: name, variant: variant, events: true, args: slices.Concat([]string{"go", "test", "-json", "-vet=off", "-timeout=" + hangLimit}, flags, packages)}
}

// niced lets tests that wait for real programs get a processor before the job does.
func niced(j job) job {
	j.nice = low
	return j
}

// raced tests packages under the race detector, on one processor. Go 1.26 crashes under it
// where two processors fire timers of one synctest bubble at once: runtime.(*timer).maybeRunChan
// uses the bubble's one race context on both. narrow runs the same tests on all processors,
// and with all their seeds: the race detector makes them several times slower.
func (g *gate) raced(name string, packages []string) job {
	j := goTest(name, "race", packages, "-count=1", "-shuffle=on", "-short", "-cpu=1")
	j.private = true
	return g.withRace(j)
}

// raceFlags leave the arithmetic of Go's key exchanges and signatures uninstrumented. It works on
// values of its own, and would take half the time of a simulation.
var raceFlags = []string{
	"-race",
	"-gcflags=crypto/internal/fips140/edwards25519/...=-race=false",
	"-gcflags=crypto/internal/fips140/nistec/...=-race=false",
	"-gcflags=crypto/internal/fips140/mlkem=-race=false",
}

func (g *gate) withRace(j job) job {
	if g.race {
		j.args = slices.Insert(slices.Clone(j.args), slices.Index(j.args, "test")+1, raceFlags...)
		j.env = append(slices.Clone(j.env), "CGO_ENABLED=1")
	}
	return j
}

// narrowArch returns the GOARCH of 32-bit programs, or "" if this machine can't run those.
func narrowArch(ctx context.Context) string {
	probe := exec.CommandContext(ctx, "go", "test", "-vet=off", "./tests/seeds")
	probe.Env = append(os.Environ(), "GOARCH=386")
	if runtime.GOARCH == "amd64" && probe.Run() == nil {
		return "386"
	}
	return ""
}

// narrow tests packages as programs for arch, a result of narrowArch. Many Raspberry Pis run 32-bit programs.
func narrow(name, arch string, packages []string) job {
	j := goTest(name, arch, packages, "-count=1", "-shuffle=on")
	j.private, j.env = true, []string{"GOARCH=" + arch}
	return j
}

func kubeTests() job {
	j := goTest(kubeModule, "", []string{"./..."}, "-count=1", "-shuffle=on")
	j.dir, j.private = kubeModule, true
	return j
}

// crossBuild compiles the agent for another architecture of a release.
func crossBuild(arch string) job {
	return job{name: "build for " + arch, args: []string{"go", "build", "-o", os.DevNull, "./cmd/serialspan"}, env: []string{"GOARCH=" + arch, "GOARM=6"}}
}

// whole runs one test of ./tests, in a process of its own.
func (g *gate) whole(name string) job {
	return compiledTest(filepath.Join(g.dir, "tests.test"), testFunction{"tests", name})
}

// compiledTest runs one test of a program that go test -c has made.
func compiledTest(program string, t testFunction) job {
	return job{name: t.name, dir: t.dir, events: true, private: true, args: []string{
		"go", "tool", "test2json", "-t", "-p", module + "/" + t.dir,
		program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + hangLimit, "-test.parallel=4", "-test.run=^" + t.name + "$",
	}}
}
