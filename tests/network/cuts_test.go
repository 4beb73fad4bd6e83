package network

import (
	"fmt"
	"math"
	"math/rand/v2"
	"os"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/tests/internal/clusters"
	"github.com/serialspan/serialspan/tests/internal/lab"
	"github.com/serialspan/serialspan/tests/internal/observe"
	"github.com/serialspan/serialspan/tests/seeds"
	"github.com/serialspan/serialspan/tests/wait"
)

const (
	cuts        = 40
	cutShortest = 10 * time.Millisecond
	cutLongest  = 5 * time.Second
	// cutBytes is the amount of data sent in each direction, 100 MB in total.
	cutBytes = 50_000_000
	// resumeBudget is the limit for the median time from the end of a cut until data flows again (see
	// bench/README.md).
	resumeBudget = 200 * time.Millisecond
)

// TestCuts cuts the network 40 times during a two-way transfer of 100 MB. No byte may be lost, duplicated or
// reordered, the session must stay the same, and the median time to resume must be within resumeBudget.
//
// Each cut lasts between 10 ms and 5 s. It hits the owner or the consumer at random, and either drops packets or
// takes the link down. A new part of the data is released just before each cut, so that both directions always
// have data waiting.
func TestCuts(t *testing.T) {
	seed := seeds.One(t)
	random := rand.New(rand.NewPCG(seed, 0))
	device := lab.NewTTY(t)
	c := clusters.NewThreeHosts(t, "garage-stick", device.Path)

	link := c.AttachPTY(t, "garage-stick")
	pts, err := os.Readlink(link)
	if err != nil {
		t.Fatal(err)
	}
	app := lab.OpenTTY(t, link)
	c.Consumer.WaitAttachment(link, client.AttachmentConnected)
	before := observe.SessionOf(t, c.Consumer.Client(), "garage-stick")

	there, back := lab.NewStream("to the device", seed, cutBytes), lab.NewStream("to the application", seed+1, cutBytes)
	transfer := startTransfer(t, app, device, there, back)
	var outageEnds []outageEnd
	for k, length := range cutLengths(random) {
		part := cutBytes / (cuts + 1)
		transfer.await(t, k*part+part/2)
		transfer.release()
		host := c.Network.Host([]string{"edge", "consumer"}[random.IntN(2)])
		way := []lab.Cut{lab.Drop, lab.Unplug}[random.IntN(2)]
		at := c.Network.CutOff(t, host, way, length)
		outageEnds = append(outageEnds, outageEnd{what: fmt.Sprintf("%s %s for %v", host.Name, way, length.Round(time.Millisecond)), at: at})
	}
	transfer.end(t)

	wantCounted(t, c, link, cutBytes)
	observe.WantLink(t, link, pts)
	after := observe.SessionOf(t, c.Consumer.Client(), "garage-stick")
	if after.ID != before.ID || after.Gaps != 0 || after.Lost != 0 {
		t.Errorf("session after the cuts = %+v, want ID %s, no gaps and no lost bytes", after, before.ID)
	}
	reportResumes(t, outageEnds, after.Resumed, there, back)
}

// cutLengths returns the durations of the cuts in random order. It divides the range into 40 intervals on a
// logarithmic scale and draws one duration from each, so the total is about 33 s for any seed.
func cutLengths(random *rand.Rand) []time.Duration {
	lengths := make([]time.Duration, cuts)
	span := math.Log(float64(cutLongest) / float64(cutShortest))
	for i := range lengths {
		lengths[i] = time.Duration(float64(cutShortest) * math.Exp(span*(float64(i)+random.Float64())/cuts))
	}
	random.Shuffle(cuts, func(i, j int) { lengths[i], lengths[j] = lengths[j], lengths[i] })
	return lengths
}

// transfer sends one stream in each direction between a program and a device.
type transfer struct {
	streams  []*lab.Stream
	released []chan struct{}
	ends     []lab.End
	all      sync.WaitGroup
	once     sync.Once
	failed   chan struct{} // closed after err is set
	err      error         // first error from any sender or receiver
}

// startTransfer starts both streams and releases the first part of each.
func startTransfer(t *testing.T, app, device lab.End, there, back *lab.Stream) *transfer {
	t.Helper()
	x := &transfer{ends: []lab.End{app, device}, streams: []*lab.Stream{there, back}, failed: make(chan struct{})}
	deadline := time.Now().Add(5 * time.Minute)
	for _, end := range x.ends {
		if err := end.SetDeadline(deadline); err != nil {
			t.Fatalf("set deadline: %v", err)
		}
	}

	for i, ends := range [][2]lab.End{{app, device}, {device, app}} {
		released := make(chan struct{}, cuts+1)
		x.released = append(x.released, released)
		x.run(func() error { return x.streams[i].Send(ends[0], cuts+1, released) })
		x.run(func() error { return x.streams[i].Receive(ends[1]) })
	}
	t.Cleanup(func() { // unblocks the goroutines if the test fails early
		for _, r := range x.released {
			close(r)
		}
		x.stop()
		x.all.Wait()
	})

	x.release()
	return x
}

func (x *transfer) run(f func() error) {
	x.all.Go(func() {
		err := f()
		if err == nil {
			return
		}
		x.once.Do(func() {
			x.err = err
			close(x.failed)
		})
		x.stop()
	})
}

// stop interrupts all pending reads and writes.
func (x *transfer) stop() {
	for _, end := range x.ends {
		_ = end.SetDeadline(time.Unix(1, 0))
	}
}

// release lets each stream send its next part.
func (x *transfer) release() {
	for _, r := range x.released {
		r <- struct{}{}
	}
}

// await waits until each direction has received the given number of bytes. It fails the test if a stream fails.
func (x *transfer) await(t *testing.T, bytes int) {
	t.Helper()
	wait.For(t, fmt.Sprintf("%d bytes each way", bytes), func() error {
		select {
		case <-x.failed:
			t.Fatal(x.err)
		default:
		}
		if a, b := x.streams[0].Total(), x.streams[1].Total(); min(a, b) < bytes {
			return fmt.Errorf("received %d and %d bytes", a, b)
		}
		return nil
	})
}

// end waits for the transfer to finish, and fails the test unless every byte arrived.
func (x *transfer) end(t *testing.T) {
	t.Helper()
	x.all.Wait()
	if x.err != nil {
		t.Fatal(x.err)
	}
}

// outageEnd records the end of a network cut.
type outageEnd struct {
	what string
	at   time.Time // when the test began to restore the network
}

// A stream counts as stalled if it received nothing for this long before a cut ended. Its next byte must then have
// crossed the restored network.
const stalled = 30 * time.Millisecond

// reportResumes logs how long each stream took to resume after a cut, and fails the test if the median exceeds
// resumeBudget. It leaves out cuts that were too short to stall the stream.
func reportResumes(t *testing.T, cuts []outageEnd, resumed int, streams ...*lab.Stream) {
	t.Helper()
	var waits []time.Duration
	for _, cut := range cuts {
		for _, s := range streams {
			arrivals := s.Arrivals()
			next := slices.IndexFunc(arrivals, func(a lab.Arrival) bool { return a.At.After(cut.at) })
			if next <= 0 || cut.at.Sub(arrivals[next-1].At) < stalled {
				continue
			}
			delay := arrivals[next].At.Sub(cut.at)
			waits = append(waits, delay)
			if delay > resumeBudget {
				t.Logf("%s: %v until data flowed again", cut.what, delay.Round(time.Millisecond))
			}
		}
	}

	median := quantile(waits, 0.5)
	t.Logf("%d cuts, %d of %d directions had stalled, %d resumes; from the end of the cut to the first byte: median %v, p99 %v, worst %v",
		len(cuts), len(waits), len(cuts)*len(streams), resumed, median, quantile(waits, 0.99), slices.Max(waits).Round(time.Microsecond))
	if median > resumeBudget {
		t.Errorf("median time to resume after a cut = %v, want at most %v", median, resumeBudget)
	}
}

func quantile(samples []time.Duration, q float64) time.Duration {
	sorted := slices.Sorted(slices.Values(samples))
	return sorted[int(q*float64(len(sorted)-1))].Round(time.Microsecond)
}
