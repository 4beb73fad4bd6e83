package bench

import (
	"encoding/json"
	"flag"
	"fmt"
	"io"
	"os"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
	testscope "github.com/serialspan/serialspan/tests/scope"
)

func TestMain(m *testing.M) {
	testscope.Restrict(testscope.None)
	goleak.VerifyTestMain(m)
}

// Benchmark flags. The script tests/bench/run sets them from make variables.
var (
	roundsFlag  = flag.Int("rounds", 5, "rounds; each asks every chain once")
	chainsFlag  = flag.String("chains", "", "chains to measure, separated by commas; default all")
	pingsFlag   = flag.Int("pings", 1000, "round trips of 16 bytes, and Modbus reads, in a round; half as many of the other sizes")
	echoFlag    = flag.Int("echo", 8, "MB to be echoed in a round")
	streamFlag  = flag.Int("stream", 32, "MB one way in a round")
	eventsFlag  = flag.Int("events", 30, "how often each event is made to happen")
	devicesFlag = flag.Int("devices", 64, "devices that talk at once")
	talkFlag    = flag.Duration("talk", 10*time.Second, "how long they talk")
	pacedFlag   = flag.Duration("paced", 30*time.Second, "how long requests with pauses are made in a round, on each line")
	idleFlag    = flag.Duration("idle", 10*time.Minute, "how long chains in which nobody sends are watched")
	thinFlag    = flag.Duration("thin", 40*time.Second, "how long the device sends at each rate of a thin line")
	linesFlag   = flag.String("lines", "", "lines of those requests, such as paced,paced_lost5; default all")
	outFlag     = flag.String("out", "", "file of the results, JSON lines; default none")
	baseFlag    = flag.String("base", "", "revision to compare with")
)

// load is the workload that each chain runs in one round.
type load struct {
	pings        int           // number of 16-byte round trips and of Modbus reads; the other sizes get half as many
	echo, stream []byte        // payloads for the echo and one-way throughput measurements
	rest         time.Duration // idle time before the idle memory usage is sampled
}

// restTime is twice the time that an agent needs to detect the end of its startup and release the memory used for
// it.
const restTime = 10 * time.Second

// pingSizes are the payload sizes of the round trips in bytes. quantiles are the percentiles recorded for each
// round.
var (
	pingSizes = []int{1, 16, 256}
	quantiles = []int{50, 90, 99}
)

func loadOf(pings, echoMB, streamMB int) load {
	return load{pings: pings, echo: payload(echoMB * 1e6), stream: payload(streamMB * 1e6), rest: restTime}
}

// header is the first line of the results file.
type header struct {
	Kind     string `json:"kind"` // "run"
	Revision string `json:"revision"`
	Base     string `json:"base,omitempty"`
	Go       string `json:"go"`
	Kernel   string `json:"kernel"`
	CPUs     int    `json:"cpus"`
	Load     string `json:"load"`
}

// note is a line in the results file that explains why a chain was not measured.
type note struct {
	Kind   string `json:"kind"` // "unavailable"
	Chain  string `json:"chain"`
	Reason string `json:"reason"`
}

func describe(base string) header {
	var name unix.Utsname
	_ = unix.Uname(&name)
	load, _ := os.ReadFile("/proc/loadavg")
	return header{
		Kind: "run", Revision: describeTree(), Base: base, Go: runtime.Version(),
		Kernel: unix.ByteSliceToString(name.Release[:]), CPUs: runtime.NumCPU(), Load: strings.TrimSpace(string(load)),
	}
}

// progress prints a progress message to standard error.
func progress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "bench: "+format+"\n", args...)
}

// newSamples returns an empty collection that appends each sample to the file in -out, if that is set.
func newSamples(tb testing.TB) *samples {
	tb.Helper()
	s := &samples{}
	if *outFlag != "" {
		file, err := os.OpenFile(*outFlag, os.O_CREATE|os.O_WRONLY|os.O_APPEND, 0o644)
		if err != nil {
			tb.Fatal(err)
		}
		tb.Cleanup(func() { _ = file.Close() })
		s.out = file
	}
	s.write(describe(*baseFlag))
	return s
}

// candidate is a chain that has not been opened yet: its kind, its name and the binary to run.
type candidate struct {
	kind          *chainKind
	name, program string
}

// open opens the candidates. Unavailable chains are reported, added to missing and skipped.
func open(tb testing.TB, all []candidate, s *samples, missing map[string]string) []*chain {
	tb.Helper()
	var chains []*chain
	for _, one := range all {
		if missing[one.name] != "" {
			continue
		}

		progress("open %s", one.name)
		own := newScope(tb)
		c, reason := one.kind.open(own, one.program)
		if reason != "" {
			own.close()
			progress("%s: %s", one.name, reason)
			missing[one.name] = reason
			s.write(note{Kind: "unavailable", Chain: one.name, Reason: reason})
			continue
		}

		c.kind, c.name = one.kind, one.name
		chains = append(chains, c)
	}
	return chains
}

// memory samples the anonymous memory of the chains' processes, and the resident memory that top shows.
func memory(tb testing.TB, chains []*chain, s *samples, when string, round int) {
	tb.Helper()
	for _, c := range chains {
		if pids := c.pids(); len(pids) > 0 {
			all, largest := rssAnon(tb, pids)
			s.add(c.name, "anon_"+when, round, all, "B")
			s.add(c.name, "anon_"+when+"_largest", round, largest, "B")

			_, resident := memoryField(tb, pids, "VmRSS")
			s.add(c.name, "rss_"+when+"_largest", round, resident, "B")
		}
	}
}

// measure runs all rounds and returns the reasons for any unavailable chains. If fresh is set, it reopens the
// chains for each round, so that variation between process starts is included in the noise.
func measure(tb testing.TB, all []candidate, l load, rounds int, fresh bool, s *samples) (missing map[string]string) {
	tb.Helper()
	missing = map[string]string{}
	inside := newScope(tb)
	var chains []*chain

	for round := range rounds {
		if fresh || round == 0 {
			inside.close()
			chains = open(inside, all, s, missing)
			for _, c := range chains { // warm up, to keep one-time costs out of the results
				if _, err := ping(tb.Context(), c.app, 16, 1+l.pings/10); err != nil {
					tb.Fatalf("warm up %s: %v", c.name, err)
				}
			}
			pause(tb, l.rest)
			memory(tb, chains, s, "idle", round)
		}

		progress("round %d of %d", round+1, rounds)
		turn(tb, ordered(chains, round), l, round, s)
		if fresh || round == rounds-1 {
			memory(tb, chains, s, "after", round)
		}
	}

	inside.close()
	return missing
}

// ordered returns the order of the chains for a round. It reverses the order in odd rounds and rotates it every
// two rounds, so that no chain always runs first or after the same chain.
func ordered(chains []*chain, round int) []*chain {
	if len(chains) == 0 {
		return nil
	}
	first := round / 2 % len(chains) // with two chains, each runs first in half of the rounds
	order := slices.Concat(chains[first:], chains[:first])
	if round%2 == 1 {
		slices.Reverse(order)
	}
	return order
}

// turn runs every measurement once on each chain.
func turn(tb testing.TB, chains []*chain, l load, round int, s *samples) {
	tb.Helper()
	for _, size := range pingSizes {
		n := l.pings
		if size != 16 {
			n = max(1, n/2)
		}
		roundTrips(tb, chains, fmt.Sprint(size), n, round, s, func(c *chain, n int) ([]float64, error) {
			return ping(tb.Context(), c.app, size, n)
		})
	}
	roundTrips(tb, chains, "modbus", l.pings, round, s, func(c *chain, n int) ([]float64, error) {
		return modbusPing(tb.Context(), c.device, c.app, n)
	})

	throughput(tb, chains, "echo", l.echo, round, s, func(c *chain, data []byte) (time.Duration, error) {
		return echoed(tb.Context(), c.app, data)
	})
	throughput(tb, chains, "stream", l.stream, round, s, func(c *chain, data []byte) (time.Duration, error) {
		return streamed(tb.Context(), c.device, c.app, data)
	})
}

// batchSize is the number of round trips that a chain makes before the next chain runs. It is small, so that short
// spikes in background load affect all chains equally.
const batchSize = 50

// roundTrips samples n round trips of each chain, which batch makes. kind names them in the measures.
func roundTrips(tb testing.TB, chains []*chain, kind string, n, round int, s *samples, batch func(c *chain, n int) ([]float64, error)) {
	tb.Helper()
	took, cpu := make([][]float64, len(chains)), make([]time.Duration, len(chains))
	for done := 0; done < n; done += batchSize {
		for i, c := range chains {
			before := cpuTime(tb, c.pids())
			some, err := batch(c, min(batchSize, n-done))
			if err != nil {
				tb.Fatalf("%s: measure rt%s: %v", c.name, kind, err)
			}
			cpu[i] += cpuTime(tb, c.pids()) - before
			took[i] = append(took[i], some...)
		}
	}

	for i, c := range chains {
		for _, q := range quantiles {
			s.add(c.name, fmt.Sprintf("rt%s_p%d", kind, q), round, quantile(took[i], float64(q)/100), "s")
		}
		if cpu[i] > 0 { // zero for a chain without processes
			s.add(c.name, "cpu_per_1000_rt_"+kind, round, cpu[i].Seconds()*1000/float64(n), "s")
		}
	}
}

// throughput records how fast the carry function transfers the data through each chain. Chains that set
// chainKind.part transfer only a fraction of it.
func throughput(tb testing.TB, chains []*chain, measure string, all []byte, round int, s *samples, carry func(*chain, []byte) (time.Duration, error)) {
	tb.Helper()
	for _, c := range chains {
		data := all[:len(all)/max(1, c.kind.part)]
		if len(data) == 0 {
			continue
		}
		before := cpuTime(tb, c.pids())
		took, err := carry(c, data)
		if err != nil {
			tb.Fatalf("measure the %s throughput of %s: %v", measure, c.name, err)
		}
		s.add(c.name, measure, round, float64(len(data))/took.Seconds(), "B/s")
		if spent := cpuTime(tb, c.pids()) - before; spent > 0 {
			s.add(c.name, "cpu_per_MB_"+measure, round, spent.Seconds()/(float64(len(data))/1e6), "s")
		}
	}
}

// BenchmarkChains compares the latency, throughput, CPU time and memory of the chains.
func BenchmarkChains(b *testing.B) {
	lab.NeedRoot(b)
	kinds, err := chooseChains(*chainsFlag)
	if err != nil {
		b.Fatal(err)
	}
	tb, s := interruptible(b), newSamples(b)
	program := lab.Program(b)
	missing := measure(tb, candidates(tb, kinds, program, ""), loadOf(*pingsFlag, *echoFlag, *streamFlag), *roundsFlag, false, s)
	finish(b, s, func(w io.Writer) {
		chainTable(w, s, kinds, missing)
		targetTable(w, s)
		if size, err := os.Stat(program); err == nil {
			fmt.Fprintf(w, "\nthe program has %.1f MB (budget: at most %d)\n", float64(size.Size())/1e6, programMB)
		}
	})
}

// finish prints the tables on standard output.
func finish(b *testing.B, s *samples, print func(w io.Writer)) {
	b.Helper()
	b.ReportMetric(0, "ns/op") // suppress the default metric, which is meaningless here
	fmt.Println()
	print(os.Stdout)
	if s.err != nil {
		b.Error(s.err)
	}
}

// TestSmoke runs the whole harness once: one tiny round of two chains.
func TestSmoke(t *testing.T) {
	lab.NeedRoot(t)
	kinds, err := chooseChains(chainPTY + "," + chainTunnel)
	if err != nil {
		t.Fatal(err)
	}

	var file, table strings.Builder
	s := &samples{out: &file}
	measure(t, candidates(t, kinds, lab.Program(t), ""), load{pings: 20, echo: payload(100_000), stream: payload(200_000)}, 1, false, s)

	for _, name := range []string{chainPTY, chainTunnel} {
		for _, m := range []string{"rt1_p50", "rt16_p90", "rt256_p99", "rtmodbus_p50", "echo", "stream"} {
			if v, ok := s.median(name, m); !ok || v <= 0 {
				t.Errorf("%s of %s is %v, want a positive value", m, name, v)
			}
		}
	}
	for _, m := range []string{"cpu_per_1000_rt_16", "cpu_per_MB_stream", "anon_idle", "anon_after_largest"} {
		if v, ok := s.median(chainTunnel, m); !ok || v <= 0 {
			t.Errorf("%s of the tunnel is %v, want a positive value", m, v)
		}
	}
	tunnel, _ := s.median(chainTunnel, "rt16_p50")
	bare, _ := s.median(chainPTY, "rt16_p50")
	if r, ok := s.ratio(chainTunnel, chainPTY, "rt16_p50"); !ok || r != tunnel/bare {
		t.Errorf("the ratio of the tunnel's round trip to the bare PTY's is %v, want %v", r, tunnel/bare)
	}

	again := 0
	for line := range strings.Lines(file.String()) {
		var one sample
		if err := json.Unmarshal([]byte(line), &one); err != nil || one != s.all[again] {
			t.Errorf("line %q decodes to %+v with error %v, want it to match sample %d", line, one, err, again)
		}
		again++
	}
	if again != len(s.all) {
		t.Errorf("the results file has %d lines, want %d, one per sample", again, len(s.all))
	}

	chainTable(&table, s, kinds, nil)
	if !strings.Contains(table.String(), kinds[1].title) {
		t.Errorf("the table has no line for the tunnel:\n%s", table.String())
	}
	t.Log("\n" + table.String())
}
