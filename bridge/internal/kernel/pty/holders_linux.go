package pty

import "sync"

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
func countHolders(path string) int {
	slave, err := slaveAt(path)
	if err != nil {
		return 0
	}
	return len(withoutHeirs(holdersBySlave()[slave]))
}
