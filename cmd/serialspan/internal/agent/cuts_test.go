package agent_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// Parameters of TestCuts. Each seed runs in its own cluster, with outages of 10 ms to 5 s.
const (
	cutSeeds    = 1
	cutsPerSeed = 100
	fewCuts     = 20 // used by make test
	shortestCut = 10 * time.Millisecond
	longestCut  = 5 * time.Second
	// resumeTarget is the time allowed for a session to resume after an outage. See tests/bench/README.md.
	resumeTarget = 200 * time.Millisecond
)

// traffic writes continuously to an echoing device at about 115,200 bit/s, and verifies every byte that it reads
// back.
type traffic struct {
	stream io.ReadWriteCloser
	random *rand.Rand // used only by write
	mu     sync.Mutex
	moved  *sync.Cond
	sent   int
	back   int
	stop   bool
	failed error
}

// word returns the four bytes of test data at the given offset, which must be a multiple of 4.
func word(at int) [4]byte {
	var b [4]byte
	binary.BigEndian.PutUint32(b[:], uint32(at/4)*2654435761)
	return b
}

func newTraffic(stream io.ReadWriteCloser, seed uint64) *traffic {
	c := &traffic{stream: stream, random: rand.New(rand.NewPCG(seed, 1))}
	c.moved = sync.NewCond(&c.mu)
	return c
}

// write sends until it is stopped.
func (c *traffic) write() {
	chunk := make([]byte, 0, 256)
	for at := 0; ; {
		chunk = chunk[:0]
		for range 1 + c.random.IntN(50) {
			b := word(at)
			chunk = append(chunk, b[:]...)
			at += len(b)
		}

		c.mu.Lock()
		if c.stop || c.failed != nil {
			c.mu.Unlock()
			return
		}
		c.sent = at
		c.mu.Unlock()

		if _, err := c.stream.Write(chunk); err != nil {
			c.fail(fmt.Errorf("write at %d: %w", at, err))
			return
		}
		time.Sleep(time.Duration(5+c.random.IntN(10)) * time.Millisecond)
	}
}

// read verifies the echo until the writer has stopped and all data has returned.
func (c *traffic) read() {
	buf := make([]byte, 4096)
	for {
		c.mu.Lock()
		done := c.failed != nil || c.stop && c.back == c.sent
		at := c.back
		c.mu.Unlock()
		if done {
			return
		}

		n, err := c.stream.Read(buf)
		for i, b := range buf[:n] {
			if w := word((at + i) &^ 3); b != w[(at+i)&3] {
				c.fail(fmt.Errorf("the byte at %d came back wrong", at+i))
				return
			}
		}

		c.mu.Lock()
		c.back += n
		c.moved.Broadcast()
		c.mu.Unlock()
		if err != nil {
			c.fail(fmt.Errorf("read at %d: %w", at, err))
			return
		}
	}
}

func (c *traffic) fail(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.failed == nil {
		c.failed = err
	}
	c.moved.Broadcast()
}

func (c *traffic) counts() (sent, back int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.sent, c.back
}

// await blocks until more than n bytes have been echoed or the stream fails, and returns any error.
func (c *traffic) await(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.back <= n && c.failed == nil {
		c.moved.Wait()
	}
	return c.failed
}

// finish stops the writer. The reader continues until the remaining bytes have been echoed.
func (c *traffic) finish() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.stop = true
}

// TestCuts repeatedly cuts the path between an owner and a consumer while data flows in both directions, over the
// real session, QUIC and WireGuard layers. No byte may be lost, duplicated or reordered. The test logs how long
// the first byte and the whole backlog take to arrive after each outage.
func TestCuts(t *testing.T) {
	var first, caught []time.Duration
	bytes := 0
	for seed := range seeds.Few(t, cutSeeds) {
		synctest.Test(t, func(t *testing.T) {
			f, c, n := runCuts(t, seed)
			first, caught, bytes = append(first, f...), append(caught, c...), bytes+n
		})
		if t.Failed() {
			t.FailNow()
		}
	}

	slices.Sort(first)
	slices.Sort(caught)
	rank := func(all []time.Duration, q float64) time.Duration { return all[int(q*float64(len(all)-1))] }
	t.Logf("%d cuts, %d bytes there and back: lost, doubled, reordered 0, 0, 0; first byte after the path is back: median %v, p99 %v, most %v; all caught up: median %v, p99 %v, most %v",
		len(first), bytes, rank(first, 0.5), rank(first, 0.99), first[len(first)-1], rank(caught, 0.5), rank(caught, 0.99), caught[len(caught)-1])
	if m := rank(first, 0.5); m > resumeTarget {
		t.Errorf("median time to the first byte after an outage is %v, want at most %v", m, resumeTarget)
	}
}

func TestCutsAtFullSize(t *testing.T) { TestCuts(t) }

func runCuts(t *testing.T, seed uint64) (first, caught []time.Duration, n int) {
	random := rand.New(rand.NewPCG(seed, 0))
	f := newSeededClusterFixture(t, meshtest.Link{Delay: 10 * time.Millisecond, Jitter: 2 * time.Millisecond}, seed)
	edge := f.start(&node{name: "edge"})
	consumer := f.start(&node{name: "consumer", join: []string{edge.addr.String()}})
	f.net.WaitFor(5*time.Second, "the device at the consumer", consumer.resolves("edge-stick"))
	stream, err := consumer.use(context.Background(), "edge-stick")
	if err != nil {
		t.Fatal(err)
	}

	c := newTraffic(stream, seed)
	var running sync.WaitGroup
	running.Go(c.write)
	running.Go(c.read)

	one, other := []*meshtest.Node{{Addr: edge.addr}}, []*meshtest.Node{{Addr: consumer.addr}}
	cuts := fewCuts
	if scope.IsFullSize(t) {
		cuts = cutsPerSeed
	}
	for range cuts {
		time.Sleep(time.Duration(random.Int64N(int64(time.Second))))
		f.net.Cut(one, other)
		time.Sleep(shortestCut + time.Duration(random.Int64N(int64(longestCut-shortestCut))))
		sent, back := c.counts()
		f.net.Heal(one, other)
		healed := time.Now()

		if err := c.await(back); err != nil {
			t.Fatal(err)
		}
		first = append(first, time.Since(healed))
		if err := c.await(sent - 1); err != nil {
			t.Fatal(err)
		}
		caught = append(caught, time.Since(healed))
	}

	c.finish()
	running.Wait()
	sent, back := c.counts()
	if c.failed != nil || sent != back {
		t.Fatalf("%d bytes sent, %d came back, %v", sent, back, c.failed)
	}
	_ = stream.Close()
	return first, caught, sent
}
