package ordinary

import (
	"fmt"
	"os"
	"runtime"
	"slices"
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

// within returns the longest stall in a period, and for how long any CPU has stalled in it.
func (w *stallWatch) within(p period) (longest, total time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()

	slices.SortFunc(w.stalls, func(a, b period) int { return a.from.Compare(b.from) })
	uncounted := p
	for _, stall := range w.stalls {
		longest = max(longest, stall.overlap(p))
		total += stall.overlap(uncounted)
		if stall.until.After(uncounted.from) {
			uncounted.from = stall.until
		}
	}
	return longest, total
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

// excuses reports whether stalls explain a fault. They do only if they fall into the fault's period, and if they have
// made a command wait for longer than is ordinary. ordinaryWait is the wait in that period without them.
//
// A lost message has waited through each stall in its period. The period of any other fault is only a guess, so a
// single stall has to explain it.
func (w *stallWatch) excuses(f fault, ordinaryWait time.Duration) bool {
	stalled, total := w.within(f.period)
	if f.kind == lostMessage {
		stalled = total
	}

	const margin = time.Second - longestWait
	return stalled > 0 && ordinaryWait+stalled > f.patience-margin
}

// TestExcusesOfAnOrdinaryDay checks that TestOrdinaryDay blames the machine only for what a stall can have caused.
func TestExcusesOfAnOrdinaryDay(t *testing.T) {
	t.Parallel()
	const ms = time.Millisecond
	dawn := time.Now()
	span := func(fromMillis, untilMillis int) period {
		return period{dawn.Add(time.Duration(fromMillis) * ms), dawn.Add(time.Duration(untilMillis) * ms)}
	}
	loss := func(p period, patience time.Duration) fault {
		return fault{period: p, patience: patience, kind: lostMessage}
	}
	w := &stallWatch{stalls: []period{span(1000, 1500), span(1000, 1500), span(5000, 5500), span(5550, 6000), span(20_000, 23_000)}}

	for name, c := range map[string]struct {
		fault        fault
		ordinaryWait time.Duration
		want         bool
	}{
		"a long stall":                       {loss(span(19_900, 21_000), time.Second), ms, true},
		"a short stall on a slow link":       {loss(span(900, 2000), time.Second), 700 * ms, true},
		"a short stall of two CPUs on a LAN": {loss(span(900, 2000), time.Second), ms, false},
		"two stalls in a command's wait":     {loss(span(4900, 6000), time.Second), ms, true},
		"two stalls near a hang-up":          {fault{period: span(0, 6000), patience: time.Second}, ms, false},
		"a command after the stall":          {loss(span(23_100, 24_200), time.Second), longestWait, false},
		"a command at the stall's end":       {loss(span(22_900, 24_000), time.Second), ms, false},
		"a device that can wait for 6 s":     {loss(span(19_900, 26_000), 6*time.Second), ms, false},
		"wrong bytes":                        {fault{patience: time.Second}, longestWait, false},
	} {
		if got := w.excuses(c.fault, c.ordinaryWait); got != c.want {
			t.Errorf("%s: excused is %v, want %v", name, got, c.want)
		}
	}
}
