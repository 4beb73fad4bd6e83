package events

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// Clock provides the clocks that are used to compute the age of events from earlier runs of the agent.
type Clock interface {
	// Boot returns an ID that changes with each boot of the kernel, and the time since that boot. The
	// ID is empty if they are not known.
	Boot() (id string, uptime time.Duration)
	// Wall returns the wall time, in ms since 1970.
	Wall() int64
}

// HostClock is the Clock of this host.
type HostClock struct{}

// Boot implements Clock. It reads the files that random(4) and proc_uptime(5) describe.
func (HostClock) Boot() (id string, uptime time.Duration) {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // an error leaves the ID empty
	times, _ := os.ReadFile("/proc/uptime")
	first, _, _ := strings.Cut(string(times), " ")
	seconds, err := strconv.ParseFloat(first, 64)
	if err != nil {
		return "", 0
	}
	return strings.TrimSpace(string(boot)), time.Duration(seconds * float64(time.Second))
}

// Wall implements Clock.
func (HostClock) Wall() int64 { return time.Now().UnixMilli() }
