package settings

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"strconv"
	"strings"
	"time"
)

const (
	// agentMemory is the memory that an agent needs without histories, in bytes.
	agentMemory = 32e6
	// historyPercent is the memory for a full history, in percent of its size. Its buffer grows in steps, and
	// the garbage collector needs room: two histories of 64 MB were measured at 222 MB in all.
	historyPercent = 150
)

// HistoryWarning returns a warning if histories with this total size need more memory than the service
// has. It returns "" if they fit, or if no limit is known. It may run systemctl, for some seconds at
// most.
func HistoryWarning(ctx context.Context, bytes int64) string {
	if bytes == 0 {
		return ""
	}
	return historyWarning(bytes, memoryLimits(os.DirFS("/"), unitLimit(ctx)))
}

// memoryLimit is one limit on the agent's memory.
type memoryLimit struct {
	bytes      int64
	what, next string
}

func historyWarning(bytes int64, limits []memoryLimit) string {
	needed := agentMemory + bytes*historyPercent/100
	least := memoryLimit{bytes: needed}
	for _, l := range limits {
		if l.bytes < least.bytes {
			least = l
		}
	}
	if least.bytes == needed {
		return ""
	}
	return fmt.Sprintf("the agent needs about %d MB of memory once its histories are full, but %s %d MB, so it would be killed; reduce history%s",
		needed/1e6, least.what, least.bytes/1e6, least.next)
}

// memoryLimits returns the limits that are known. unit is the result of unitLimit.
func memoryLimits(root fs.FS, unit string) (all []memoryLimit) {
	add := func(text string, factor int64, what, next string) {
		if n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64); err == nil && n > 0 { // not "max" or "infinity"
			all = append(all, memoryLimit{n * factor, what, next})
		}
	}
	read := func(name string) string {
		text, _ := fs.ReadFile(root, name) // other systems have none of these files
		return string(text)
	}

	add(unit, 1, "the service is limited to", `, or raise MemoryMax with "systemctl edit serialspan"`)

	// In a container, the root of the cgroup tree is the container's own group. A privileged container
	// sees the host's tree instead.
	groups := []string{"memory.max", "memory/memory.limit_in_bytes"}
	for line := range strings.Lines(read("proc/self/cgroup")) {
		if own, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			groups = append(groups, path.Join(own, "memory.max"))
		}
	}
	for _, name := range groups {
		add(read(path.Join("sys/fs/cgroup", name)), 1, "its container is limited to",
			", or raise the container's limit, which is agent.resources in the chart")
	}

	if _, rest, ok := strings.Cut(read("proc/meminfo"), "MemTotal:"); ok {
		kibibytes, _, _ := strings.Cut(rest, "kB")
		add(kibibytes, 1024, "this host has", "")
	}
	return all
}

// unitLimit returns MemoryMax of the systemd service, even while the service is stopped. The result is
// not a number if there is no limit.
func unitLimit(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	out, _ := exec.CommandContext(ctx, "systemctl", "show", "--property=MemoryMax", "--value", "serialspan.service").Output()
	return string(out)
}
