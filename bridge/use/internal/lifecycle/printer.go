package lifecycle

import "time"

// clockError covers the rounding and the drift between the clocks of two hosts.
const clockError = time.Second

// PrinterGap describes the time for which a use has not heard from the owner of its printer, up to an ACCEPT.
type PrinterGap struct {
	Length time.Duration
	// Present is how long the printer has been connected to the owner's agent, and Uptime how long that agent's host
	// has been running. 0 means unknown.
	Present, Uptime time.Duration
	// Resumed says that the session continues, so the agent has watched the printer throughout.
	Resumed bool
	// WasStopped says that the gap began with a clean stop of either agent. A stopped consumer misses the owner's stop.
	WasStopped bool
}

// MayHaveLostPower reports whether the printer may have been off in the gap. A restarted agent cannot know, so the
// result then depends on whether its host has rebooted, or has fallen silent for long enough to have lost power.
func (g PrinterGap) MayHaveLostPower() bool {
	unwatched := g.Length - g.Present
	switch {
	case g.Present == 0: // an owner up to version 0.11.0
		return false
	case g.Resumed:
		return unwatched >= clockError
	case g.Uptime > 0 && g.Uptime < g.Length:
		return true
	}
	return !g.WasStopped && unwatched >= ShortestReboot
}
