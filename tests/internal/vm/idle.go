package vm

import (
	"fmt"
	"time"
)

// Idle returns the guest's idle CPU time since boot, with 10 ms resolution (proc_uptime(5)). It measures how long
// programs waited for timers or the network. The rest of the elapsed time depends on the emulation speed.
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
