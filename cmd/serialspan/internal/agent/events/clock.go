package events

import (
	"os"
	"strconv"
	"strings"
	"time"
)

// Clock has the clocks by which events of earlier runs of the agent get their age.
type Clock interface {
	// Boot returns a text that differs with each start of the kernel, and the time since that start.
	// The text is empty if they are not known.
	Boot() (id string, uptime time.Duration)
	// Wall returns the wall time, in ms since 1970.
	Wall() int64
}

// HostClock is the Clock of this host.
type HostClock struct{}

// Boot reads the files of random(4) and proc_uptime(5).
func (HostClock) Boot() (id string, uptime time.Duration) {
	boot, _ := os.ReadFile("/proc/sys/kernel/random/boot_id") // empty after an error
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
