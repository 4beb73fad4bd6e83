package health

import (
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/problem"
)

// outagesOf returns the longest wait for each device.
func outagesOf(waiting []waits.Wait) map[string]time.Duration {
	outages := map[string]time.Duration{}
	for _, w := range waiting {
		name := withoutHost(w.Device)
		outages[name] = max(outages[name], w.For)
	}
	return outages
}

// unexplainedGaps returns the problems in gaps, except for devices whose link is already reported as too slow.
func unexplainedGaps(gaps, thinLinks []problem.Problem) []problem.Problem {
	return slices.DeleteFunc(gaps, func(gap problem.Problem) bool {
		return slices.ContainsFunc(thinLinks, func(p problem.Problem) bool { return withoutHost(p.Object) == gap.Object })
	})
}

// withoutHost removes the suffix @HOST from a device's name.
func withoutHost(query string) string {
	name, _, _ := strings.Cut(query, "@")
	return name
}
