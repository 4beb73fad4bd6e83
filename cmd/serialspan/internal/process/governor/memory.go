package governor

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

// little is the memory that the Go runtime may take in any case, in bytes. An agent in normal use stays below.
// The program's own pages add about 20 MB to the resident memory.
const little = 32 << 20

// MemoryLimit returns how much memory the runtime may take before it collects garbage. Without a limit
// it waits until there is as much garbage as memory in use. heap is the size of the objects in use.
// other is the rest that the runtime needs, such as stacks. Both are in bytes. The limit is always above
// their sum: else the runtime would do nothing but collect. A quarter is enough room, since under load heap
// also counts the garbage that was made during the last collection.
func MemoryLimit(heap, other uint64) int64 { return int64(max(little, other+heap+heap/4)) }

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
