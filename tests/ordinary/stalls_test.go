package ordinary

import (
	"fmt"
	"os"
	"runtime"
	"strconv"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// raisePriority keeps other work on the machine from starving this process and its children. A stallWatch would not
// notice that, because Linux wakes a sleeping thread promptly even then.
func raisePriority(t *testing.T) {
	threads, err := os.ReadDir("/proc/self/task")
	if err != nil {
		t.Fatal(err)
	}

	for _, thread := range threads {
		id, _ := strconv.Atoi(thread.Name())
		_ = unix.Setpriority(unix.PRIO_PROCESS, id, -15) // a container may forbid it, and the test still works there
	}
}

// stallWatch records the periods in which the machine did not run. It is safe for concurrent use.
type stallWatch struct {
	mu     sync.Mutex
	stalls []period
}

// watchStalls watches until the test ends. A hypervisor can stop a single CPU, and with it any agent that has a
// thread there, so each CPU gets a watcher.
func watchStalls(t *testing.T) *stallWatch {
	var cpus unix.CPUSet
	if err := unix.SchedGetaffinity(0, &cpus); err != nil {
		t.Fatalf("list the CPUs: %v", err)
	}

	w := &stallWatch{}
	var watching sync.WaitGroup
	t.Cleanup(watching.Wait)
	for cpu, left := 0, cpus.Count(); left > 0; cpu++ {
		if cpus.IsSet(cpu) {
			left--
			watching.Go(func() { w.watch(t, cpu) })
		}
	}
	return w
}

func (w *stallWatch) watch(t *testing.T, cpu int) {
	const interval, shortestStall = 20 * time.Millisecond, 50 * time.Millisecond

	runtime.LockOSThread() // the thread ends with this goroutine, and so does its affinity
	var only unix.CPUSet
	only.Set(cpu)
	if err := unix.SchedSetaffinity(0, &only); err != nil {
		t.Errorf("move to CPU %d: %v", cpu, err)
	}

	for woke := time.Now(); t.Context().Err() == nil; {
		due := woke.Add(interval)
		sleepUntil(due)

		if woke = time.Now(); woke.Sub(due) >= shortestStall {
			w.mu.Lock()
			w.stalls = append(w.stalls, period{due, woke})
			w.mu.Unlock()
		}
	}
}

// longestIn returns the longest stall, counting only the time within a period.
func (w *stallWatch) longestIn(p period) (longest time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, stall := range w.stalls {
		longest = max(longest, stall.overlap(p))
	}
	return longest
}

func (w *stallWatch) String() string {
	w.mu.Lock()
	defer w.mu.Unlock()

	var longest time.Duration
	for _, stall := range w.stalls {
		longest = max(longest, stall.until.Sub(stall.from))
	}
	return fmt.Sprintf("this machine stalled %d times, for up to %v", len(w.stalls), longest.Round(time.Millisecond))
}

// excuses reports whether a stall explains a fault. It does only if it falls into the fault's period, and if it has
// made a command wait for longer than is ordinary. ordinaryWait is the wait in that period without the stall.
func (w *stallWatch) excuses(f fault, ordinaryWait time.Duration) bool {
	const margin = time.Second - longestWait
	stalled := w.longestIn(f.period)
	return stalled > 0 && ordinaryWait+stalled > f.patience-margin
}

// TestExcusesOfAnOrdinaryDay checks that TestOrdinaryDay blames the machine only for what a stall can have caused.
func TestExcusesOfAnOrdinaryDay(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	dawn := time.Now()
	span := func(from, until time.Duration) period { return period{dawn.Add(from), dawn.Add(until)} }
	w := &stallWatch{stalls: []period{span(10_000*ms, 10_300*ms), span(10_400*ms, 10_700*ms), span(11_000*ms, 11_400*ms), span(20_000*ms, 23_000*ms)}}

	for name, c := range map[string]struct {
		fault        fault
		ordinaryWait time.Duration
		want         bool
	}{
		"a long stall":                   {fault{period: span(19_900*ms, 22_000*ms), patience: time.Second}, ms, true},
		"short stalls on a slow link":    {fault{period: span(9900*ms, 12_000*ms), patience: time.Second}, 700 * ms, true},
		"short stalls on a LAN":          {fault{period: span(9900*ms, 12_000*ms), patience: time.Second}, ms, false},
		"a command after the stall":      {fault{period: span(23_100*ms, 25_000*ms), patience: time.Second}, longestWait, false},
		"a command at the stall's end":   {fault{period: span(22_900*ms, 25_000*ms), patience: time.Second}, ms, false},
		"a device that can wait for 6 s": {fault{period: span(19_900*ms, 26_000*ms), patience: 6 * time.Second}, ms, false},
		"wrong bytes":                    {fault{patience: time.Second}, longestWait, false},
	} {
		if got := w.excuses(c.fault, c.ordinaryWait); got != c.want {
			t.Errorf("%s: excused is %v, want %v", name, got, c.want)
		}
	}
}
