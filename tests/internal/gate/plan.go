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
	// hangLimit is the timeout for each job. With empty caches, a background job can take over an hour.
	hangLimit = "2h"
	// plainHangLimit is the timeout for each package in make test. The slowest one takes a few minutes.
	plainHangLimit = "30m"
	// soakFactor multiplies the number of seeds that each randomized test uses in a soak.
	soakFactor = 10
	// packagesAtOnce is how many packages make test runs side by side, at least. Many tests wait in real time,
	// so Go's default of one package for each processor would leave a small machine half idle.
	packagesAtOnce = 4
	// fewerCollections trades memory for processor time, because the simulations allocate a lot.
	fewerCollections = "GOGC=200"
)

// enduring lists the end-to-end tests that take about ten minutes in a soak. They get their own queue, so that
// they finish before the soak ends.
var enduring = []string{"TestProgramsOnUSB", "TestModbusThroughCuts", "TestZigbee", "TestStandby"}

// guaranteesTest injects random faults into real agents. It needs little CPU time, so a soak runs it in parallel
// with all other tests.
const guaranteesTest = "TestGuarantees"

// ordinaryTest checks that no safeguard acts without a reason. A soak runs it in turn with guaranteesTest.
const ordinaryTest = "TestOrdinaryDay"

// idleRadios lists the tests that mostly sleep for 20 minutes in a soak, which runs them in parallel with all others.
var idleRadios = []string{"TestIdleZWave", "TestIdleZigbee"}

// gate holds the state of one invocation.
type gate struct {
	report   *report
	dir      string   // temporary directory
	env      []string // extra environment for all jobs
	units    []string // packages whose tests need nothing but Go
	fullSize []string // the subset of units with full-size tests
	endToEnd []string // ./tests and its subject folders
	harness  []string // other packages below tests/ whose tests start hosts and virtual machines
	race     bool     // there is a C compiler, which the race detector needs
	private  bool     // jobs can get their own mount namespace
	counted  bool     // each job gets a control group, which counts its processor time

	pause   time.Duration // how long make test and make stress pause a test binary each time; 0 means no pauses
	program string        // the gate's own executable
}

// testUnits lists the packages below tests/ whose tests need nothing but Go.
var testUnits = []string{"./tests/scope", "./tests/seeds", "./tests/wait", "./tests/internal/gate", "./tests/internal/surface"}

func newGate(ctx context.Context, pause time.Duration) (*gate, error) {
	out, err := exec.CommandContext(ctx, "go", "list", "-buildvcs=false", "-f", "{{if or .TestGoFiles .XTestGoFiles}}{{.ImportPath}}{{end}}", "./...").Output()
	if err != nil {
		return nil, fmt.Errorf("list the packages: %w; see what \"go vet ./...\" says", err)
	}

	program, err := os.Executable()
	if err != nil {
		return nil, err
	}

	g := &gate{report: newReport(os.Stdout), pause: pause, program: program, env: []string{"RAPID_SEED=1", "RAPID_NOFAILFILE=true"}}
	for name := range strings.FieldsSeq(string(out)) {
		switch name = "." + strings.TrimPrefix(name, module); {
		case name == "./tests/arch":
		case isEndToEnd(name):
			g.endToEnd = append(g.endToEnd, name)
		case strings.HasPrefix(name, "./tests/") && !slices.Contains(testUnits, name):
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

// test implements make test.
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
	flags := []string{"-short", "-skip=" + scope.FullSize, atOnce, "-timeout=" + plainHangLimit}
	if pauser := g.pauser(); pauser != nil {
		flags = append(flags, "-count=1", "-exec='"+strings.Join(pauser, "' '")+"'")
	}

	j := goTest("plain tests", "", slices.Concat(first, rest), flags...)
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

// soak runs rounds of tests with new seeds and in random order. It stops any that are still running after length.
func (g *gate) soak(ctx context.Context, length time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, length)
	defer cancel()
	tests, ok := g.prepare(ctx)
	if !ok {
		return
	}

	g.env = []string{"RAPID_NOFAILFILE=true", "SERIALSPAN_SOAK=1"}
	g.shareBuilds()
	long := []string{fmt.Sprint("SERIALSPAN_SOAK=", soakFactor), fmt.Sprint("RAPID_CHECKS=", 100*soakFactor)}
	for round := 1; ctx.Err() == nil; round++ {
		var jobs, lasting, guarantees, idle []job
		for _, name := range g.units {
			many := goTest(name, "long", []string{name}, "-count=1", "-shuffle=on")
			many.env, many.private = long, true
			jobs = append(jobs, many, niced(g.raced(name, []string{name})))
		}
		for _, t := range tests {
			switch {
			case t.name == guaranteesTest, t.name == ordinaryTest:
				guarantees = append(guarantees, g.whole(t))
			case slices.Contains(idleRadios, t.name):
				idle = append(idle, g.whole(t))
			case slices.Contains(enduring, t.name):
				lasting = append(lasting, g.whole(t))
			case t.seeded:
				jobs = append(jobs, g.whole(t))
			}
		}

		rand.Shuffle(len(jobs), func(i, j int) { jobs[i], jobs[j] = jobs[j], jobs[i] })
		jobs = slices.Insert(jobs, 0, niced(g.withRace(kubeTests())))
		g.phase(ctx, phase{name: fmt.Sprint("round ", round)}, queue{jobs: jobs, atOnce: 2}, queue{jobs: lasting}, queue{jobs: guarantees},
			queue{jobs: idle, atOnce: len(idle)})
	}
}

// shareBuilds lets the jobs of this run share the programs of lab.Built.
func (g *gate) shareBuilds() { g.env = append(g.env, "SERIALSPAN_TEST_RUN="+g.dir) }

// prepare compiles the end-to-end tests and returns those that make test leaves out.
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

	tests, err = findWholeTests(g.endToEnd)
	if err != nil {
		g.report.broken("find the end-to-end tests", err.Error())
		return nil, false
	}

	// Go names each binary after the last element of its package's path.
	args := append([]string{"go", "test", "-vet=off", "-c", "-o", g.dir + "/"}, g.endToEnd...)
	compile := job{name: "the end-to-end tests", args: args}
	// Go compiles this tool at its first use, and tests that start together would each compile it.
	converter := job{name: "test2json", args: []string{"go", "tool", "-n", "test2json"}}
	g.phase(ctx, phase{name: "compile"}, queue{jobs: []job{g.withRace(compile), converter}})
	return tests, g.report.failed == 0
}

// queue is a list of jobs that start in order.
type queue struct {
	first  []job // these finish before any other job in the phase starts
	jobs   []job
	atOnce int // how many jobs run in parallel; 0 means 1
}

// phase is a named part of a run, such as a lane.
type phase struct {
	name       string
	background bool // its jobs get only the processor time that other jobs leave idle
}

// phase runs the queues concurrently, and waits for them to finish.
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

// goTest returns a job that tests packages. It turns off vet, which make lint already runs.
func goTest(name, variant string, packages []string, flags ...string) job {
	return job{name: name, variant: variant, events: true, args: slices.Concat([]string{"go", "test", "-json", "-vet=off", "-timeout=" + hangLimit}, flags, packages)}
}

// niced lowers a job's priority, so that it does not starve tests that wait for real programs.
func niced(j job) job {
	j.nice = low
	return j
}

// raced returns a job that tests packages with the race detector, each on one CPU, because other jobs run beside it.
// The race detector is several times slower, so the job uses fewer seeds. narrow runs the same tests with all CPUs
// and seeds.
func (g *gate) raced(name string, packages []string) job {
	j := goTest(name, "race", packages, "-count=1", "-shuffle=on", "-short", "-cpu=1")
	j.private = true
	return g.withRace(j)
}

// raceFlags exclude the arithmetic of Go's key exchanges and signatures from race instrumentation. That code
// shares no data, and would take half of a simulation's time.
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

// narrow returns a job that tests packages on the architecture from narrowArch. Many Raspberry Pis run 32-bit
// programs.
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

// crossBuild returns a job that cross-compiles the agent for a release architecture.
func crossBuild(arch string) job {
	return job{name: "build for " + arch, args: []string{"go", "build", "-o", os.DevNull, "./cmd/serialspan"}, env: []string{"GOARCH=" + arch, "GOARM=6"}}
}

// whole returns a job that runs one end-to-end test in its own process.
func (g *gate) whole(t wholeTest) job {
	return g.compiledTest(filepath.Join(g.dir, filepath.Base(t.dir)+".test"), testFunction{t.dir, t.name})
}

// compiledTest returns a job that runs one test from a binary built by go test -c.
func (g *gate) compiledTest(program string, t testFunction) job {
	converter := []string{"go", "tool", "test2json", "-t", "-p", module + "/" + t.dir}
	test := []string{program, "-test.v=test2json", "-test.paniconexit0", "-test.timeout=" + hangLimit, "-test.parallel=4", "-test.run=^" + t.name + "$"}
	return job{name: t.name, dir: t.dir, events: true, private: true, args: slices.Concat(converter, g.pauser(), test)}
}
