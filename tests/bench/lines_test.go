package bench

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"text/tabwriter"
	"time"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// Parameters of the edge's link and device in BenchmarkThin. The device sends at 9600 baud, in small chunks like a
// USB adapter.
const (
	lineRoundTrip = 200 * time.Millisecond
	lineQueue     = 2 * time.Second
	pieceSize     = 16
	pieceEvery    = time.Second / 60
)

const (
	// lineSettle is how long to wait after startup, while the agents are still searching for better paths.
	lineSettle = 30 * time.Second
	// carriedShare is the fraction of the device's bytes that must arrive by the end of a step of BenchmarkThin.
	carriedShare = 0.85
	// catchUpTime is how long the remaining bytes may take once the rate limit is lifted.
	catchUpTime = 15 * time.Second
)

// thinRates are the link rates that BenchmarkThin tries, in kbit/s.
var thinRates = []int{128, 64, 48, 32, 24, 16, 12}

// lineChain is a chain whose edge is behind a lab.Line.
type lineChain struct {
	*chain
	line *lab.Line
}

// measuredPrograms returns this tree's binary, and that of -base if it is set. Each name is a suffix for a chain's.
func measuredPrograms(tb testing.TB) []namedProgram {
	tb.Helper()
	if *baseFlag == "" {
		return []namedProgram{{"", lab.Program(tb)}}
	}
	return []namedProgram{{atBase, lab.ProgramOf(tb, *baseFlag)}, {atHead, lab.Program(tb)}}
}

// openLines opens the plain TCP chain and the SerialSpan chains on throttled links. If -base is set, it opens the
// SerialSpan chains for both revisions.
func openLines(tb testing.TB) (all []lineChain) {
	tb.Helper()
	throttled := func(more ...string) (*lab.Network, *lab.Line) {
		n := hosts(tb, more...)
		return n, n.Throttle(tb, n.Host("edge"), lineRoundTrip, lineQueue)
	}
	add := func(name string, c *chain, line *lab.Line) {
		progress("%s is open", name)
		c.name, all = name, append(all, lineChain{c, line})
	}

	n, line := throttled()
	add(chainPlain, ser2net(tb, n, n.Host("edge").Addr, ser2netOptions{}), line)

	programs := measuredPrograms(tb)
	for _, name := range []string{chainTunnel, chainRelay, "relay_metered"} {
		for _, p := range programs {
			var more lab.Settings
			if name == "relay_metered" {
				if more = meteredEdge(); p.name == atBase && !baseHasKey("metered") {
					continue
				}
			}

			n, line := throttled("third")
			path := "direct"
			if name != chainTunnel {
				n.Block(tb, n.Host("edge").Addr, n.Host("consumer").Addr)
				path = "via third"
			}

			c := newClusterWith(tb, p.program, n, name != chainTunnel, more)
			one := c.chain(tb)
			c.wantPath(tb, path)
			add(name+p.name, one, line)
		}
	}

	pause(tb, lineSettle)
	return all
}

// atOnce calls f for all chains at the same time.
func atOnce[C any](chains []C, f func(C)) {
	var running sync.WaitGroup
	for _, c := range chains {
		running.Go(func() { f(c) })
	}
	running.Wait()
}

// talk makes the device send for the given duration, and then calls atEnd. It returns the fraction of the bytes
// that had arrived by then. It returns an error if the application's tty is hung up, or if the data has not
// arrived intact after a further catchUpTime.
func (c lineChain) talk(tb testing.TB, length time.Duration, atEnd func()) (share float64, err error) {
	c.device.quiet()
	defer c.device.echo()
	data := payload(pieceSize * int(length/pieceEvery))

	var arrived atomic.Int64
	var reading sync.WaitGroup
	_ = c.app.SetDeadline(time.Now().Add(length + catchUpTime))
	reading.Go(func() {
		got := make([]byte, len(data))
		for n := 0; err == nil && n < len(got); arrived.Store(int64(n)) {
			var more int
			more, err = c.app.Read(got[n:])
			n += more
		}
		switch {
		case errors.Is(err, os.ErrDeadlineExceeded):
			err = errors.New("incomplete")
		case err != nil:
			err = errors.New("hung up")
		case !bytes.Equal(got, data):
			err = errors.New("bytes lost")
		}
	})

	began := time.Now()
	_ = c.device.SetDeadline(began.Add(length + time.Second))
	for i := 0; i < len(data) && tb.Context().Err() == nil; i += pieceSize {
		time.Sleep(time.Until(began.Add(time.Duration(i/pieceSize) * pieceEvery)))
		_, _ = c.device.Write(data[i : i+pieceSize]) // the reader detects a failed write as missing data
	}
	_ = c.device.SetDeadline(time.Time{})

	share = float64(arrived.Load()) / float64(len(data))
	atEnd()
	reading.Wait()
	return share, err
}

// BenchmarkThin finds the lowest link rate at which each chain keeps up with the device.
func BenchmarkThin(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	chains := openLines(tb)

	type result struct {
		cells    []string
		thinnest int // lowest rate that passed, in kbit/s; 0 if none did
		isOut    bool
	}
	results := map[string]*result{}
	for _, c := range chains {
		results[c.name] = new(result)
	}

	for _, rate := range thinRates {
		progress("thin, %d kbit/s", rate)
		atOnce(chains, func(c lineChain) {
			r := results[c.name]
			if r.isOut {
				r.cells = append(r.cells, "–")
				return
			}

			c.line.SetRate(1000 * rate)
			share, err := c.talk(tb, *thinFlag, func() { c.line.SetRate(0) })
			s.add(c.name, fmt.Sprint("arrived_at_", rate), 0, 100*share, "%")

			cell := fmt.Sprintf("%.0f %%", 100*share)
			if err != nil {
				cell += ", " + err.Error()
			}
			if r.cells, r.isOut = append(r.cells, cell), err != nil || share < carriedShare; !r.isOut {
				r.thinnest = rate
			}
		})
		pause(tb, lineQueue)
	}

	for _, c := range chains {
		s.add(c.name, "thinnest", 0, float64(results[c.name].thinnest), "kbit/s")
	}

	finish(b, s, func(w io.Writer) {
		fmt.Fprintf(w, "share of the device's bytes that has arrived after %v, by kbit/s of the line\n", *thinFlag)
		table := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
		fmt.Fprint(table, "chain")
		for _, rate := range thinRates {
			fmt.Fprint(table, "\t", rate)
		}
		fmt.Fprintln(table, "\tthinnest line")

		for _, c := range chains {
			r, thinnest := results[c.name], "none of these"
			if r.thinnest > 0 {
				thinnest = fmt.Sprint(r.thinnest, " kbit/s")
			}
			fmt.Fprintf(table, "%s\t%s\t%s\n", c.name, strings.Join(r.cells, "\t"), thinnest)
		}
		_ = table.Flush()
	})
}
