package agent

import (
	"fmt"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

// flowProblems says why bytes do not flow, or devices are not known.
func (a *Agent) flowProblems() []string {
	return slices.Concat(a.narrow.Problems(), a.waitProblems(a.waits.Waits()), a.unpublishedProblems(), a.registryProblems())
}

// degradedProblems lists what the agent was told to do and goes on without.
func (a *Agent) degradedProblems() []string {
	all := slices.Concat(a.settings.ProfilesProblems(), a.attacher.Problems(), a.meteredProblems())
	for _, x := range a.wanted.List() {
		if x.State == client.AttachmentConnected && x.Assist == use.AssistRefused.String() {
			all = append(all, fmt.Sprintf("attachment %s: it has no Z-Wave assist, since %q is shared (busy: share) or its node has an older version; update that node, or remove one of the two settings", x.Where, x.Device))
		}
	}
	all = append(all, a.resolver.Problems()...)
	if err := a.options.ManagerErr; err != nil {
		all = append(all, fmt.Sprintf("service manager: it is not understood, so a restart of the agent hangs up programs: %v; check NOTIFY_SOCKET and LISTEN_FDS in the agent's environment", err))
	}
	return all
}
