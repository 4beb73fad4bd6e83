// Package governor switches the agent between one processor and all of them (GOMAXPROCS).
//
// A byte passes a dozen goroutines of an agent, one after the other. With several processors the
// Go scheduler wakes another thread each time, which finds nothing to do and sleeps again.
// Measured with single bytes, this takes half of the CPU time and a third of the delay. So the
// agent uses one processor while it has little to do. It uses all of them while it is busy: with
// several devices at full speed, a large transfer, or hundreds of members that join.
//
// The governor also returns free memory to the system after such work, and once a minute while the agent
// is idle. It limits the memory that garbage may take (MemoryLimit).
// It leaves GOGC alone: 200 takes more memory for the same delay, and 50 only costs CPU time.
// Huge pages for the program's code gain 1 % of the delay, but keep 22 MB mapped.
package governor

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"

	"github.com/serialspan/serialspan/mesh/system"
)

const (
	// Period is how often the load is measured. A large transfer is slow for about this time at its
	// start.
	Period = 250 * time.Millisecond

	// highLoad is the load, in processors, above which the agent uses all processors. With one only,
	// goroutines would then wait for it noticeably.
	highLoad = 0.6
	// lowLoad is the load below which one processor is enough again, if it lasts for calmFor periods.
	lowLoad       = 0.4
	settlePeriods = 20
	// idleLoad is the load below which the agent does nothing worth mentioning.
	idleLoad = 0.05
	// periodsPerMinute is the number of periods in a minute.
	periodsPerMinute = int(time.Minute / Period)
)

// Governor makes the decisions. It uses neither the clock nor the Go runtime.
type Governor struct {
	useAll      bool
	lowPeriods  int // in a row
	idlePeriods int // in a row
}

// UseAll takes the load of the last period: CPU time divided by wall time. It returns whether to use
// all processors from now on.
func (g *Governor) UseAll(load float64) bool {
	g.idlePeriods++
	if load > idleLoad {
		g.idlePeriods = 0
	}
	switch {
	case load > highLoad:
		g.useAll = true
		g.lowPeriods = 0
	case load >= lowLoad:
		g.lowPeriods = 0
	default:
		g.lowPeriods++
		if g.lowPeriods >= settlePeriods {
			g.useAll = false
		}
	}
	return g.useAll
}

// BecameIdle reports that some work has ended, such as the start or a transfer. It returns true only
// once for each. That is the time to return memory.
func (g *Governor) BecameIdle() bool { return g.idlePeriods == settlePeriods }

// StayedIdle reports true after each minute without work. An idle agent makes 10 kB of garbage a second.
// If nobody returns that memory, the runtime keeps 1.5 MB for it.
func (g *Governor) StayedIdle() bool { return g.idlePeriods > 0 && g.idlePeriods%periodsPerMinute == 0 }

// Run governs until ctx is done, and then allows all processors again. used returns the CPU time that
// the process has used; nil asks the kernel. If the user has set GOMAXPROCS, or if there is only one
// processor, Run only returns memory.
func Run(ctx context.Context, used func() time.Duration) {
	if used == nil {
		used = system.CPUTime
	}
	if os.Getenv("GOMAXPROCS") == "" && runtime.GOMAXPROCS(0) > 1 {
		defer runtime.SetDefaultGOMAXPROCS()
		runtime.GOMAXPROCS(1)
		run(ctx, used, setProcessors)
	} else {
		run(ctx, used, func(bool) {})
	}
}

func run(ctx context.Context, used func() time.Duration, setUseAll func(useAll bool)) {
	var g Governor
	useAll := false
	ticker := time.Tick(Period)
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(-1))
	limit := int64(minMemoryLimit)
	setMemoryLimit(limit)
	at, before := time.Now(), used()
	for {
		select {
		case <-ctx.Done():
			return
		case now := <-ticker:
			cpu := used()
			load := float64(cpu-before) / float64(now.Sub(at)) // monotonic
			at = now
			before = cpu
			if load > idleLoad { // a limit that is too low also causes load
				if want := MemoryLimit(memoryInUse()); want != limit {
					limit = want
					setMemoryLimit(limit) // stops all goroutines for a moment
				}
			}
			if want := g.UseAll(load); want != useAll {
				useAll = want
				setUseAll(useAll)
			}
			if g.StayedIdle() {
				debug.FreeOSMemory()
			}
			if g.BecameIdle() {
				returnMemory()
			}
		}
	}
}

func setProcessors(useAll bool) {
	// On Windows threads wait for ports in system calls, and would keep the only processor meanwhile.
	if useAll || runtime.GOOS == "windows" {
		runtime.SetDefaultGOMAXPROCS() // follows the limits of a container
	} else {
		runtime.GOMAXPROCS(1)
	}
}

// minMemoryLimit is the lowest memory limit for the Go runtime, in bytes. An agent in normal use stays below it.
// The program's own pages add about 20 MB to the resident memory.
const minMemoryLimit = 32 << 20

// MemoryLimit returns how much memory the runtime may take before it collects garbage. Without a limit
// it waits until there is as much garbage as memory in use. heap is the size of the objects in use.
// other is all other memory of the runtime, such as stacks. Both are in bytes. The limit is always above
// their sum, or the runtime would do nothing but collect. A quarter of heap is enough headroom, since under
// load heap also includes the garbage that was made during the last collection.
func MemoryLimit(heap, other uint64) int64 { return int64(max(minMemoryLimit, other+heap+heap/4)) }

// setMemoryLimit sets the limit, unless the user has set GOMEMLIMIT.
func setMemoryLimit(limit int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
}

// memoryInUse returns the arguments of MemoryLimit.
func memoryInUse() (heap, other uint64) {
	samples := []metrics.Sample{
		{Name: "/gc/heap/live:bytes"},
		{Name: "/memory/classes/total:bytes"},
		{Name: "/memory/classes/heap/objects:bytes"},
		{Name: "/memory/classes/heap/free:bytes"},
		{Name: "/memory/classes/heap/released:bytes"},
	}
	metrics.Read(samples)
	heap, other = samples[0].Value.Uint64(), samples[1].Value.Uint64()
	for _, s := range samples[2:] {
		other -= s.Value.Uint64()
	}
	return heap, other
}

// returnMemory gives all free memory back to the system. It collects twice, because a sync.Pool keeps
// its content over one collection. After a transfer, the pool of wireguard-go has buffers of 64 KiB each.
func returnMemory() {
	runtime.GC()
	debug.FreeOSMemory()
}
