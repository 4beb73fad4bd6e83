package bench

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

const (
	consumers = 4
	// lineRate is 115,200 bit/s with a start and a stop bit, in bytes/s.
	lineRate = 11520
	// sendInterval is the interval between a device's writes. At lineRate, each write has about 230 bytes.
	sendInterval = 20 * time.Millisecond
)

// Chain names for the samples of BenchmarkDevices.
const (
	chainManyPTY = "devices-pty" // bare PTYs, to measure the overhead of the harness
	chainMany    = "devices"
)

// sentChunk records the time of a write, and the total number of bytes sent up to and including it.
type sentChunk struct {
	bytes int
	at    time.Time
}

// talk sends data from the device at lineRate and reads it from the application's end. It returns the latency of
// each chunk in seconds, from its write until its last byte is read. Corrupted or reordered data is an error.
func talk(ctx context.Context, stick, app lab.End, data []byte) ([]float64, error) {
	pieces := make(chan sentChunk, len(data)) // large enough that sends never block
	var sending sync.WaitGroup
	defer sending.Wait()

	var delays []float64
	err := within(ctx, []lab.End{stick, app}, func() error {
		sending.Go(func() {
			if err := sendAtLineRate(stick, data, pieces); err != nil {
				_ = app.SetDeadline(time.Unix(1, 0))
			}
		})

		buffer, got := make([]byte, 4096), 0
		var next sentChunk
		for got < len(data) {
			n, err := app.Read(buffer[:min(len(buffer), len(data)-got)])
			now := time.Now()
			if !bytes.Equal(buffer[:n], data[got:got+n]) {
				return fmt.Errorf("the bytes from %d on are not those that were sent", got)
			}

			got += n
			for more := true; more && next.bytes <= got; {
				if next.bytes > 0 {
					delays = append(delays, now.Sub(next.at).Seconds())
				}
				select {
				case next = <-pieces:
				default:
					next, more = sentChunk{}, false
				}
			}

			if err != nil {
				return fmt.Errorf("after %d of %d bytes: %w", got, len(data), err)
			}
		}
		return nil
	})
	return delays, err
}

// sendAtLineRate writes data at lineRate. After a delay, it writes a larger chunk to catch up.
func sendAtLineRate(stick io.Writer, data []byte, pieces chan<- sentChunk) error {
	tick := time.NewTicker(sendInterval)
	defer tick.Stop()
	start, done := time.Now(), 0
	for done < len(data) {
		<-tick.C
		due := min(len(data), int(time.Since(start).Seconds()*lineRate))
		if due <= done {
			continue
		}
		// Record the chunk before writing it, because the reader may receive it before Write returns.
		pieces <- sentChunk{due, time.Now()}
		if _, err := stick.Write(data[done:due]); err != nil {
			return err
		}
		done = due
	}
	return nil
}

// devicesFixture holds a set of devices, the applications that have them open, and the PIDs of the agents in between. The
// first PID is the edge's.
type devicesFixture struct {
	name   string // chain name in the samples
	sticks []*lab.TTY
	apps   []*os.File
	pids   []int
}

// newDevicesFixture starts an edge with count devices and distributes them over four consumers.
func newDevicesFixture(tb testing.TB, r namedProgram, count int) *devicesFixture {
	tb.Helper()
	progress("open %s: %d", r.name, count)
	f := &devicesFixture{name: r.name}
	names := []string{"edge"}
	for i := range consumers {
		names = append(names, fmt.Sprintf("consumer%d", i))
	}
	n := lab.NewNetwork(tb, names...)

	var rules []lab.Settings
	name := func(i int) string { return fmt.Sprintf("line-%02d", i) }
	for i := range count {
		f.sticks = append(f.sticks, lab.NewTTY(tb))
		rules = append(rules, lab.Settings{"match": lab.Settings{"path": f.sticks[i].Path}, "name": name(i), "line": "115200n81"})
	}

	secret := lab.NewSecretBy(tb, r.program)
	agents := []*lab.Agent{lab.StartAgentBy(tb, r.program, n.Host("edge"), "edge", secret, quietly(lab.Settings{"devices": lab.Settings{"rules": rules}}))}
	for _, consumer := range names[1:] {
		agents = append(agents, lab.StartAgentBy(tb, r.program, n.Host(consumer), consumer, secret, quietly(lab.Settings{"cluster": joining(n.Host("edge"))})))
	}

	for i := range count {
		a := agents[1+i%consumers]
		a.WaitDevice(name(i))
		link := filepath.Join(a.Dir, name(i))
		a.MustRun("attach", name(i), "--pty", link)
		f.apps = append(f.apps, lab.OpenTTY(tb, link))
		a.WaitAttachment(link, client.AttachmentConnected)
	}

	for _, a := range agents {
		f.pids = append(f.pids, a.PID)
	}
	return f
}

// talk makes all devices send concurrently and records the latencies.
func (f *devicesFixture) talk(tb testing.TB, data []byte, round int, s *samples) {
	tb.Helper()
	delays, errs := make([][]float64, len(f.sticks)), make([]error, len(f.sticks))
	var all sync.WaitGroup
	for i := range f.sticks {
		all.Go(func() {
			// Rotate the data, so that the devices do not all send the same bytes at the same time.
			offset := i * 4096 % (len(data) / 2)
			mine := slices.Concat(data[offset:], data[:offset])
			if delays[i], errs[i] = talk(tb.Context(), f.sticks[i], f.apps[i], mine); errs[i] != nil {
				errs[i] = fmt.Errorf("device %d: %w", i, errs[i])
			}
		})
	}
	all.Wait()
	if err := errors.Join(errs...); err != nil {
		tb.Fatalf("stream from the devices of %s: %v", f.name, err)
	}

	together := slices.Concat(delays...)
	s.add(f.name, "delay_p50", round, quantile(together, 0.5), "s")
	s.add(f.name, "delay_p99", round, quantile(together, 0.99), "s")
	s.add(f.name, "delay_worst", round, quantile(together, 1), "s")
}

// measureDevices measures count devices that send for the given duration. Each round measures bare PTYs first, and then the
// agents of each revision.
func measureDevices(tb testing.TB, revisions []namedProgram, count, rounds int, during time.Duration, s *samples) {
	tb.Helper()
	alone := &devicesFixture{name: chainManyPTY}
	for i := range count {
		alone.sticks = append(alone.sticks, lab.NewTTY(tb))
		alone.apps = append(alone.apps, lab.OpenTTY(tb, alone.sticks[i].Path))
	}

	var fixtures []*devicesFixture
	for _, r := range revisions {
		fixtures = append(fixtures, newDevicesFixture(tb, r, count))
	}

	data := payload(int(during.Seconds() * lineRate))
	for round := range rounds {
		progress("%d devices, round %d of %d", count, round+1, rounds)
		alone.talk(tb, data, round, s)
		for i := range fixtures {
			f := fixtures[(i+round)%len(fixtures)]
			edge, all, start := cpuTime(tb, f.pids[:1]), cpuTime(tb, f.pids), time.Now()
			f.talk(tb, data, round, s)
			took := time.Since(start).Seconds()

			s.add(f.name, "cpu_edge", round, (cpuTime(tb, f.pids[:1])-edge).Seconds()/took, "cores")
			s.add(f.name, "cpu_all", round, (cpuTime(tb, f.pids)-all).Seconds()/took, "cores")
			sum, _ := rssAnon(tb, f.pids[:1])
			s.add(f.name, "anon_edge", round, sum, "B")
			_, largest := rssAnon(tb, f.pids[1:])
			s.add(f.name, "anon_largest_consumer", round, largest, "B")

			for _, q := range []string{"delay_p50", "delay_p99", "delay_worst"} {
				with, without := s.of(f.name, q), s.of(chainManyPTY, q)
				s.add(f.name, "added_"+q, round, with[round]-without[round], "s")
			}
		}
	}
}

// BenchmarkDevices measures latency, CPU time and memory while many devices send at once.
func BenchmarkDevices(b *testing.B) {
	lab.NeedRoot(b)
	tb, s := interruptible(b), newSamples(b)
	measureDevices(tb, []namedProgram{{chainMany, lab.Program(b)}}, *devicesFlag, *roundsFlag, *talkFlag, s)
	finish(b, s, func(w io.Writer) {
		fmt.Fprintf(w, "%d devices at 115,200 bit/s to %d consumers, bytes exact; medians of the rounds\n", *devicesFlag, consumers)
		listTable(w, s)
	})
}
