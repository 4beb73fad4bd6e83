package pty

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// holders counts the programs that have a terminal open, by searching /proc. The search finds opens that
// inotify misses, because inotify merges two simultaneous opens into one event. It does not find
// processes in other PID namespaces, or those of other users unless this process runs as root. holders
// is safe for concurrent use.
type holders struct {
	mu            sync.Mutex
	searchStarted bool // a search has been started since the last open or close
	changes       uint64
	count         int
}

// invalidate discards the cached count. It is called for each open and close.
func (h *holders) invalidate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.searchStarted = false
	h.count = 0
	h.changes++
}

// cachedCount returns the result of the latest search, or 0 while the search is still running. A search
// takes milliseconds, so it runs in the background, and only once after each open or close.
func (h *holders) cachedCount(path string) int {
	h.mu.Lock()
	defer h.mu.Unlock()
	if changes := h.changes; !h.searchStarted {
		h.searchStarted = true
		go func() {
			count := countHolders(path)
			h.mu.Lock()
			defer h.mu.Unlock()
			if changes == h.changes {
				h.count = count
			}
		}()
	}
	return h.count
}

// countHolders returns how many other processes have the terminal open. It does not count a process
// whose parent also has the terminal open, because that process has probably inherited the descriptor.
func countHolders(path string) (count int) {
	terminal, err := os.Stat(path)
	if err != nil {
		return 0
	}
	processes, _ := os.ReadDir("/proc")
	parents := map[string]string{}
	for _, p := range processes {
		if pid, err := strconv.Atoi(p.Name()); err == nil && pid != os.Getpid() && holds(p.Name(), terminal) {
			parents[p.Name()] = parentOf(p.Name())
		}
	}
	for _, parent := range parents {
		if _, inherits := parents[parent]; !inherits {
			count++
		}
	}
	return count
}

// holds reports whether a process has the terminal open. It calls stat only for descriptors that appear
// to be this terminal, because stat may hang on a network file system.
func holds(pid string, terminal os.FileInfo) bool {
	dir := filepath.Join("/proc", pid, "fd")
	descriptors, _ := os.ReadDir(dir)
	for _, d := range descriptors {
		link := filepath.Join(dir, d.Name())
		if target, _ := os.Readlink(link); filepath.Base(target) == terminal.Name() && strings.Contains(target, "pts/") {
			if open, err := os.Stat(link); err == nil && os.SameFile(open, terminal) {
				return true
			}
		}
	}
	return false
}

// parentOf returns the parent's PID from /proc/PID/stat. The format is "PID (NAME) STATE PARENT …", and
// NAME may contain any byte (proc_pid_stat(5)).
func parentOf(pid string) string {
	stat, _ := os.ReadFile(filepath.Join("/proc", pid, "stat"))
	if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 {
		return string(fields[1])
	}
	return ""
}
