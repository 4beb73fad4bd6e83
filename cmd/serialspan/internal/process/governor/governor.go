// Package governor switches the agent between one processor and all of them (GOMAXPROCS).
//
// A byte passes through a dozen goroutines of an agent, one after the other. With several processors, the
// Go scheduler wakes another thread at each step, which finds nothing to do and sleeps again. Measured
// with single bytes, these wake-ups account for half of the CPU time and a third of the latency. So the
// agent uses one processor while it has little to do. It uses all processors while it is busy, for example
// with several devices at full speed, a large transfer, or hundreds of joining members.
//
// The governor also returns free memory to the system after such work, and once a minute while the agent
// is idle. It limits how much memory garbage may occupy (MemoryLimit). It does not change GOGC: 200 uses
// more memory for the same latency, and 50 only costs CPU time. Huge pages for the program's code would
// reduce latency by 1 %, but keep 22 MB mapped.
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
	// Period is the interval at which the load is measured. A large transfer is slow for about this long
	// when it starts.
	Period = 250 * time.Millisecond

	// highLoad is the load, in processors, above which the agent uses all processors. At that load,
	// goroutines would wait noticeably for a single processor.
	highLoad = 0.6
	// The agent returns to one processor when the load has stayed below lowLoad for settlePeriods periods.
	lowLoad       = 0.4
	settlePeriods = 20
	// idleLoad is the load up to which the agent counts as idle.
	idleLoad         = 0.05
	periodsPerMinute = int(time.Minute / Period)
)

// Governor decides when to change the number of processors and when to return memory. It uses neither the
// clock nor the Go runtime.
type Governor struct {
	useAll      bool
	lowPeriods  int // consecutive periods with a load below lowLoad
	idlePeriods int // consecutive periods with a load of at most idleLoad
}

// UseAll records the load of the last period, which is CPU time divided by wall time. It reports whether
// to use all processors from now on.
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

// BecameIdle reports whether a phase of work, such as startup or a transfer, has just ended. It is true
// for only one period after each such phase. The caller should then return memory to the system.
func (g *Governor) BecameIdle() bool { return g.idlePeriods == settlePeriods }

// StayedIdle is true once after each minute without work. An idle agent produces 10 kB of garbage a
// second. Unless that memory is returned to the system, the runtime keeps 1.5 MB for it.
func (g *Governor) StayedIdle() bool { return g.idlePeriods > 0 && g.idlePeriods%periodsPerMinute == 0 }

// Run adjusts the runtime until ctx is done, and then allows all processors again. used returns the CPU
// time that the process has consumed. If used is nil, Run asks the kernel. If the user has set GOMAXPROCS,
// or if there is only one processor, Run manages only memory.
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
			load := float64(cpu-before) / float64(now.Sub(at)) // Sub uses the monotonic clock
			at = now
			before = cpu

			if load > idleLoad { // also catches a limit that is too low, since collections then cause load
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
	// On Windows, threads wait for serial ports in system calls, and would occupy the only processor while
	// they wait.
	if useAll || runtime.GOOS == "windows" {
		runtime.SetDefaultGOMAXPROCS() // respects the CPU limit of a container
	} else {
		runtime.GOMAXPROCS(1)
	}
}

// minMemoryLimit is the lowest memory limit for the Go runtime, in bytes. An agent in normal use stays below it.
// The program's own pages add about 20 MB to the resident memory.
const minMemoryLimit = 32 << 20

// MemoryLimit returns how much memory the runtime may use before it collects garbage. Without a limit, the
// runtime waits until there is as much garbage as memory in use. heap is the size of the live objects.
// other is all other memory of the runtime, such as stacks. Both are in bytes. The limit is always above
// their sum, because the runtime would otherwise collect continuously. A quarter of heap is enough
// headroom, since under load heap also includes the garbage that was created during the last collection.
func MemoryLimit(heap, other uint64) int64 { return int64(max(minMemoryLimit, other+heap+heap/4)) }

// setMemoryLimit sets the limit, unless the user has set GOMEMLIMIT.
func setMemoryLimit(limit int64) {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(limit)
	}
}

// memoryInUse returns the size of the live heap and of the runtime's other memory, as MemoryLimit expects them.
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

// returnMemory returns all free memory to the system. It collects twice, because the contents of a
// sync.Pool survive one collection. After a transfer, wireguard-go's pool holds buffers of 64 KiB each.
func returnMemory() {
	runtime.GC()
	debug.FreeOSMemory()
}
