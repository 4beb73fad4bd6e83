package governor_test

import (
	"context"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing"
	"testing/synctest"
	"time"
	"weak"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/process/governor"
)

// governed runs the governor until the test ends. The returned function advances time while simulating the given
// CPU load.
func governed(t *testing.T) (pass func(d time.Duration, load float64)) {
	var mu sync.Mutex
	var used, perPeriod time.Duration
	var done sync.WaitGroup
	t.Cleanup(done.Wait)
	done.Go(func() {
		governor.Run(t.Context(), func() time.Duration {
			mu.Lock()
			defer mu.Unlock()
			used += perPeriod
			return used
		})
	})

	return func(d time.Duration, load float64) {
		mu.Lock()
		perPeriod = time.Duration(load * float64(governor.Period))
		mu.Unlock()
		time.Sleep(d)
		synctest.Wait()
	}
}

func metric(name string) uint64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}

func TestMemoryLimit(t *testing.T) {
	for _, mb := range []struct{ heap, other, want uint64 }{{0, 0, 32}, {14, 8, 32}, {28, 15, 50}, {200, 30, 280}} {
		if got := governor.MemoryLimit(mb.heap<<20, mb.other<<20) >> 20; uint64(got) != mb.want {
			t.Errorf("%+v: the limit is %d MB, want %d", mb, got, mb.want)
		}
	}
}

// The memory limit must not cause constant garbage collection in an agent with many goroutines. A load of 0.3
// simulates a CPU-limited container, in which the agent never counts as busy.
func TestLimitLeavesRoomForGarbage(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	synctest.Test(t, func(t *testing.T) {
		heap := make([]byte, 24<<20)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		for range 12_000 {
			go func() { <-ctx.Done() }()
		}
		runtime.GC()
		governed(t)(time.Second, 0.3)

		before := metric("/gc/cycles/total:gc-cycles")
		for range 100 {
			runtime.KeepAlive(make([]byte, 200<<10))
			runtime.Gosched()
		}
		if n := metric("/gc/cycles/total:gc-cycles") - before; n > 5 {
			t.Errorf("%d collections for 20 MB of garbage with 24 MB in use, want at most 5", n)
		}
		runtime.KeepAlive(heap)
	})
}

func TestMemoryIsReturnedEachIdleMinute(t *testing.T) {
	for load, want := range map[float64]uint64{0.01: 10, 0.2: 0} {
		synctest.Test(t, func(t *testing.T) {
			pass := governed(t)
			pass(10*time.Second, load)
			before := metric("/gc/cycles/forced:gc-cycles")
			pass(10*time.Minute, load)
			if got := metric("/gc/cycles/forced:gc-cycles") - before; got != want {
				t.Errorf("%d collections in 10 minutes with a load of %v, want %d", got, load, want)
			}
		})
	}
}

func TestPoolsAreEmptiedAfterWork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pass := governed(t)
		pass(time.Second, 0.2)
		runtime.GC() // prevent an automatic collection during the test
		var pool sync.Pool
		var buffers []weak.Pointer[[1024]byte]
		for range 10 {
			buffer := new([1024]byte)
			pool.Put(buffer)
			buffers = append(buffers, weak.Make(buffer))
		}
		pass(10*time.Second, 0)
		for i, buffer := range buffers {
			if buffer.Value() != nil {
				t.Errorf("buffer %d is still in memory", i)
			}
		}
	})
}
