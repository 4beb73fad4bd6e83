package doctor

import (
	"slices"
	"strings"
)

// checkLocalNetwork explains "no route to host" on a Mac. macOS 15 gives that error to a program that may not use
// the local network (Apple's TN3179).
func checkLocalNetwork(p facts) []Finding {
	hasNoRoute := slices.ContainsFunc(p.status.Problems, func(text string) bool { return strings.Contains(text, "no route to") })
	if !p.machine.isMac || !hasNoRoute && p.status.Counters["send_errors"] == 0 {
		return nil
	}
	return []Finding{{
		What: "local network", Evidence: "macOS has refused to send; it does that also if a program may not use the local network, as under a LaunchAgent",
		Do: `run the agent by "sudo serialspan service install", or allow it in System Settings, Privacy & Security, Local Network`, Hint: true,
	}}
}
