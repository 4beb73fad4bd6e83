package bench

import (
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Timing of paced requests. They are sent one at a time with pauses, as to a real device.
const (
	pacedEvery = 50 * time.Millisecond
	// pacedApart is the offset between the requests of two chains. QUIC acknowledges a response after 25 ms, which
	// would delay another chain's request if it were sent at that moment.
	pacedApart = 10 * time.Millisecond
	// pacedBefore is the warm-up time after the loss rate changes. The agents need it to detect that packet loss
	// has started or stopped.
	pacedBefore = 20 * time.Second
	// A burst drops all packets for burstLength. Bursts occur twice a second on average.
	burstLength = 20 * time.Millisecond
	burstEvery  = 500 * time.Millisecond
)

// pacedLines lists the packet loss patterns to measure. If the field one is N, the link drops one in N packets in
// each direction.
var pacedLines = []struct {
	measure, title string
	one            int
	bursts         bool
}{
	{measure: "paced", title: "nothing lost"},
	{measure: "paced_lost1", title: "1 %", one: 100},
	{measure: "paced_lost5", title: "5 %", one: 20},
	{measure: "paced_lost10", title: "10 %", one: 10},
	{measure: "paced_bursts", title: "20 ms, twice a second", bursts: true},
}

// paced measures 16-byte round trips for the given duration under each loss pattern, on all chains concurrently.
func paced(tb testing.TB, chains []*chain, length time.Duration, round int, s *samples) {
	tb.Helper()
	meters, before := make([]*meter, len(chains)), make([]work, len(chains))
	for i, c := range chains {
		meters[i] = newMeter(tb, c.pids(), c.network)
	}

	for _, line := range pacedLines {
		if *linesFlag != "" && !slices.Contains(strings.Split(*linesFlag, ","), line.measure) {
			continue
		}

		progress("paced requests, round %d: %s", round+1, line.title)
		restore := injectLoss(tb, chains, line.one, line.bursts)
		pacedTrips(tb, chains, pacedBefore)

		for i := range chains {
			before[i] = meters[i].work(tb)
		}
		took := pacedTrips(tb, chains, length)

		for i, c := range chains {
			after, n := meters[i].work(tb), float64(len(took[i]))
			for _, one := range []struct {
				what, unit string
				value      float64
			}{
				{"p50", "s", quantile(took[i], 0.5)},
				{"p99", "s", quantile(took[i], 0.99)},
				{"cpu", "s", (after.cpu - before[i].cpu).Seconds() / n},
				{"switches", "", float64(after.switches-before[i].switches) / n},
				{"calls", "", float64(after.calls-before[i].calls) / n},
				{"packets", "", float64(after.packets-before[i].packets) / n},
			} {
				s.add(c.name, line.measure+"_"+one.what, round, one.value, one.unit)
			}
		}

		restore()
	}
}

// injectLoss makes the chains' networks drop packets until the returned function is called.
func injectLoss(tb testing.TB, chains []*chain, one int, bursts bool) (restore func()) {
	tb.Helper()
	var ends []func()
	var begins []func() error
	for _, c := range chains {
		switch {
		case c.network == nil:
		case bursts:
			begin, end := c.network.LoseBursts(tb, c.network.Host("edge"), c.network.Host("consumer"), burstLength)
			begins, ends = append(begins, begin), append(ends, end)
		case one > 0:
			_, end := c.network.Lose(tb, one)
			ends = append(ends, end)
		}
	}

	stop := make(chan struct{})
	var beginning sync.WaitGroup
	if bursts {
		random := rand.New(rand.NewPCG(lab.Random(tb).Uint64(), 0)) // the goroutine needs a source of its own
		beginning.Go(func() {
			for {
				select {
				case <-stop:
					return
				case <-time.After(time.Duration(random.Int64N(int64(2 * burstEvery)))):
				}
				for _, begin := range begins {
					if err := begin(); err != nil {
						tb.Errorf("begin a burst: %v", err)
						return
					}
				}
			}
		})
	}

	return func() {
		close(stop)
		beginning.Wait()
		for _, end := range ends {
			end()
		}
	}
}

// pacedTrips makes 16-byte round trips on each chain for the given duration, and returns their times in seconds.
// It sends a request every pacedEvery, but always waits for the previous response.
func pacedTrips(tb testing.TB, chains []*chain, length time.Duration) [][]float64 {
	tb.Helper()
	took, errs := make([][]float64, len(chains)), make([]error, len(chains))
	var asking sync.WaitGroup
	begin := time.Now()

	for i, c := range chains {
		asking.Go(func() {
			time.Sleep(time.Duration(i) * min(pacedApart, pacedEvery/time.Duration(len(chains))))
			tick := time.NewTicker(pacedEvery)
			defer tick.Stop()
			for ; time.Since(begin) < length; <-tick.C {
				one, err := ping(tb.Context(), c.app, 16, 1)
				if err != nil {
					errs[i] = fmt.Errorf("%s: paced round trips: %w", c.name, err)
					return
				}
				took[i] = append(took[i], one...)
			}
		})
	}

	asking.Wait()
	if err := errors.Join(errs...); err != nil {
		tb.Fatal(err)
	}
	return took
}

// BenchmarkPaced measures the latency of periodic requests on lossy links.
func BenchmarkPaced(b *testing.B) {
	lab.NeedRoot(b)
	list := *chainsFlag
	if list == "" {
		list = chainPlain + "," + chainTunnel
	}
	kinds, err := chooseChains(list)
	if err != nil {
		b.Fatal(err)
	}
	tb, s := interruptible(b), newSamples(b)
	pacedRounds(tb, candidates(tb, kinds, lab.Program(b), ""), s)
	finish(b, s, func(w io.Writer) {
		pacedTable(w, s)
		targetTable(w, s)
	})
}

func pacedRounds(tb testing.TB, all []candidate, s *samples) {
	tb.Helper()
	chains := open(tb, all, s, map[string]string{})
	pids := []int{os.Getpid()}
	for _, c := range chains {
		pids = append(pids, c.pids()...)
	}
	defer raisePriority(tb, pids)()
	for round := range *roundsFlag {
		paced(tb, ordered(chains, round), *pacedFlag, round, s)
	}
}

// pacedTable writes one row per chain and loss pattern, with the medians over all rounds.
func pacedTable(w io.Writer, s *samples) {
	table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "chain\tlost each way\tp50\tp99\tpackets\tprocessor time\tcontext switches\tsystem calls")
	for _, chain := range s.chains() {
		for _, line := range pacedLines {
			cells := []string{chain, line.title}
			for _, m := range []string{"p50", "p99", "packets", "cpu", "switches", "calls"} {
				text := "–"
				if v, ok := s.median(chain, line.measure+"_"+m); ok {
					text = show(v, s.unit(line.measure+"_"+m))
				}
				cells = append(cells, text)
			}
			fmt.Fprintln(table, strings.Join(cells, "\t"))
		}
	}
	_ = table.Flush()
}
