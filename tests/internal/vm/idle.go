package vm

import (
	"fmt"
	"time"
)

// Idle returns for how long, since the machine booted, its processor had nothing to do, in steps of
// 10 ms: proc_uptime(5). That is the time in which its programs waited for timers or for the network.
// The rest of a time measured from outside depends on how fast this machine emulates.
func (v *VM) Idle() time.Duration {
	v.tb.Helper()
	var up, idle float64
	text, err := v.ReadFile("/proc/uptime")
	if err == nil {
		_, err = fmt.Sscan(string(text), &up, &idle)
	}
	if err != nil {
		v.tb.Fatalf("read the idle time of machine %s: %v", v.config.Name, err)
	}
	return time.Duration(idle * float64(time.Second)).Round(10 * time.Millisecond)
}
