package bench

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// cpuTime returns the total CPU time of the processes, including threads that have exited. It has nanosecond
// resolution, unlike the tick counts in /proc/PID/stat.
func cpuTime(tb testing.TB, pids []int) time.Duration {
	tb.Helper()
	var sum time.Duration
	for _, pid := range pids {
		// Construct the ID of the process's CPU clock in the same way as clock_getcpuclockid(3).
		const scheduled = 2
		var t unix.Timespec
		if err := unix.ClockGettime(int32(^pid<<3|scheduled), &t); err != nil {
			tb.Fatalf("read processor time of process %d: %v", pid, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum
}

// work is the cumulative resource usage of a set of processes.
type work struct {
	cpu             time.Duration
	switches, calls int // context switches and system calls
	packets         int // packets sent by the edge and the consumer
}

// meter measures the resource usage of a set of processes.
type meter struct {
	pids    []int
	network *lab.Network // nil if the processes do not use a network
	events  []int        // perf event descriptors that count system calls, one per thread; empty if unsupported
}

// newMeter begins to count the system calls of processes.
func newMeter(tb testing.TB, pids []int, network *lab.Network) *meter {
	tb.Helper()
	m := &meter{pids: pids, network: network}
	id, err := syscallTracepoint(tb)
	if err != nil {
		tb.Logf("system calls are not counted: %v", err)
		return m
	}

	for _, pid := range pids {
		for _, tid := range threads(pid) {
			attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Size: uint32(unsafe.Sizeof(unix.PerfEventAttr{})), Config: id, Bits: unix.PerfBitInherit}
			event, err := unix.PerfEventOpen(&attr, tid, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if err != nil {
				tb.Fatalf("count system calls of thread %d: %v", tid, err)
			}
			tb.Cleanup(func() { _ = unix.Close(event) })
			m.events = append(m.events, event)
		}
	}
	return m
}

// threads returns the thread IDs of a process.
func threads(pid int) (tids []int) {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, entry := range entries {
		tid, _ := strconv.Atoi(entry.Name())
		tids = append(tids, tid)
	}
	return tids
}

// raisePriority gives the processes real-time priority (SCHED_RR, see sched(7)) until the returned function is called.
func raisePriority(tb testing.TB, pids []int) (back func()) {
	tb.Helper()
	set := func(attr unix.SchedAttr) {
		for _, pid := range pids {
			for _, tid := range threads(pid) {
				if err := unix.SchedSetAttr(tid, &attr, 0); err != nil && !errors.Is(err, unix.ESRCH) {
					tb.Errorf("set the priority of thread %d: %v", tid, err)
				}
			}
		}
	}
	set(unix.SchedAttr{Policy: unix.SCHED_RR, Priority: 1})
	return func() { set(unix.SchedAttr{}) }
}

// syscallTracepoint returns the ID of the sys_enter tracepoint, which fires on every system call.
func syscallTracepoint(tb testing.TB) (uint64, error) {
	dir := tb.TempDir()
	if err := unix.Mount("none", dir, "tracefs", 0, ""); err != nil {
		return 0, fmt.Errorf("mount tracefs: %w", err)
	}
	defer unix.Unmount(dir, 0)
	text, err := os.ReadFile(dir + "/events/raw_syscalls/sys_enter/id")
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(strings.TrimSpace(string(text)), 10, 64)
}

func (m *meter) work(tb testing.TB) work {
	tb.Helper()
	w := work{cpu: cpuTime(tb, m.pids)}
	if m.network != nil {
		w.packets = sentBy(tb, m.network.Host("edge")) + sentBy(tb, m.network.Host("consumer"))
	}

	for _, event := range m.events {
		var count [8]byte
		if _, err := unix.Read(event, count[:]); err != nil {
			tb.Fatalf("read a count of system calls: %v", err)
		}
		w.calls += int(binary.NativeEndian.Uint64(count[:]))
	}

	for _, pid := range m.pids {
		for _, tid := range threads(pid) {
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/status", pid, tid)) // the thread may have exited
			for line := range strings.Lines(string(text)) {
				if name, count, _ := strings.Cut(line, ":"); strings.HasSuffix(name, "voluntary_ctxt_switches") {
					n, _ := strconv.Atoi(strings.TrimSpace(count))
					w.switches += n
				}
			}
		}
	}
	return w
}

// sentBy returns the number of packets that a host has sent, from /proc/net/dev (see proc_pid_net(5)).
func sentBy(tb testing.TB, host *lab.Host) (packets int) {
	tb.Helper()
	var text []byte
	err := host.Do(func() (err error) {
		text, err = os.ReadFile("/proc/thread-self/net/dev")
		return err
	})
	if err != nil {
		tb.Fatalf("count the packets of a host: %v", err)
	}
	for line := range strings.Lines(string(text)) {
		name, counts, _ := strings.Cut(line, ":")
		if fields := strings.Fields(counts); len(fields) == 16 && strings.TrimSpace(name) != "lo" {
			n, _ := strconv.Atoi(fields[9])
			packets += n
		}
	}
	return packets
}

// rssAnon returns the sum and the maximum of the processes' RssAnon, in bytes. It avoids VmRSS, which also
// counts pages of the executable. The kernel can reclaim those, and their number varies by 5 % with the addresses
// that the linker chooses.
func rssAnon(tb testing.TB, pids []int) (all, largest float64) {
	tb.Helper()
	return memoryField(tb, pids, "RssAnon")
}

// memoryField returns the sum and the maximum of a field in the processes' /proc/PID/status, in bytes.
func memoryField(tb testing.TB, pids []int, field string) (all, largest float64) {
	tb.Helper()
	for _, pid := range pids {
		text, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err != nil {
			tb.Fatalf("read memory of process %d: %v", pid, err)
		}
		for line := range strings.Lines(string(text)) {
			var kilobytes float64
			if n, _ := fmt.Sscanf(line, field+": %f kB", &kilobytes); n == 1 {
				all += kilobytes * 1024
				largest = max(largest, kilobytes*1024)
			}
		}
	}
	if all == 0 && len(pids) > 0 {
		tb.Fatalf("read memory of processes %v: no %s", pids, field)
	}
	return all, largest
}

func TestOwnProcess(t *testing.T) {
	me := []int{os.Getpid()}
	before, start := cpuTime(t, me), time.Now()
	for cpuTime(t, me)-before < 20*time.Millisecond {
		if time.Since(start) > 10*time.Second {
			t.Fatalf("measured %v of CPU time after spinning for %v, want at least 20ms", cpuTime(t, me)-before, time.Since(start))
		}
	}

	m := newMeter(t, me, nil)
	was := m.work(t)
	for range 100 {
		_ = unix.Getppid()
	}
	if is := m.work(t); len(m.events) > 0 && is.calls-was.calls < 100 || is.cpu <= was.cpu {
		t.Errorf("usage went from %+v to %+v, want more CPU time and, if they are counted, at least 100 more system calls", was, is)
	}

	if all, largest := rssAnon(t, append(me, me...)); all <= largest || largest < 1e6 {
		t.Errorf("RssAnon of this process listed twice: maximum %v, sum %v; want at least 1 MB and a larger sum", largest, all)
	}
}

// The memory measurement must include anonymous mappings and exclude file mappings.
func TestAnonymous(t *testing.T) {
	const size = 64 << 20
	file, err := os.Create(t.TempDir() + "/file")
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	if err := file.Truncate(size); err != nil {
		t.Fatal(err)
	}

	growth := func(fd, flags int) float64 {
		before, _ := rssAnon(t, []int{os.Getpid()})
		pages, err := unix.Mmap(fd, 0, size, unix.PROT_READ|unix.PROT_WRITE, flags|unix.MAP_POPULATE)
		if err != nil {
			t.Fatal(err)
		}
		defer unix.Munmap(pages)
		after, _ := rssAnon(t, []int{os.Getpid()})
		return after - before
	}

	if grown := growth(int(file.Fd()), unix.MAP_SHARED); grown > size/2 {
		t.Errorf("mapping a file of %d bytes added %.0f bytes of RssAnon, want at most half its size", size, grown)
	}
	if grown := growth(-1, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS); grown < size/2 {
		t.Errorf("an anonymous mapping of %d bytes added %.0f bytes of RssAnon, want at least half its size", size, grown)
	}
}
