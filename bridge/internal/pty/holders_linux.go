package pty

import (
	"bytes"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
)

// holders counts the apps that have a terminal open, by a search of /proc. That finds what inotify
// misses: it reports two opens at the same moment as one. Processes of other PID namespaces, and without
// root those of other users, are not found. It is safe for concurrent use.
type holders struct {
	mu            sync.Mutex
	searchStarted bool // since the last open or close
	changes       uint64
	count         int
}

// invalidate is called for each open and close.
func (h *holders) invalidate() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.searchStarted = false
	h.count = 0
	h.changes++
}

// cachedCount returns the count, or 0 until the search has ended. A search takes milliseconds, so it runs in the
// background, and once for each change.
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

// countHolders returns how many other processes have the terminal open. One whose parent has it too has
// probably inherited it, and does not count.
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

// holds calls stat only for terminals, since it may hang on a network file system.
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

// parentOf reads "PID (NAME) STATE PARENT …", proc_pid_stat(5). The name may have any byte.
func parentOf(pid string) string {
	stat, _ := os.ReadFile(filepath.Join("/proc", pid, "stat"))
	if fields := bytes.Fields(stat[bytes.LastIndexByte(stat, ')')+1:]); len(fields) > 1 {
		return string(fields[1])
	}
	return ""
}
