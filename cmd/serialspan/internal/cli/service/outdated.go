package service

import (
	"fmt"

	"golang.org/x/mod/semver"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// OutdatedNotes returns a note if the agent at socket is this host's service, and runs an older release than this
// program. running is the agent's version, and own is this program's.
func OutdatedNotes(socket, running, own string) []client.Problem {
	installed, isService := client.FindService(socket)
	if !isService || !isOlder(running, own) {
		return nil
	}

	cure := upgradeCommand(installed)
	if cure == "" {
		return nil
	}
	cause := fmt.Sprintf("version %s is installed, but the service still runs %s", own, naming.Printable(running))
	return []client.Problem{{
		Code: problem.NoteAgentOutdated, Object: "agent", Cause: cause, Summary: "agent: " + cause,
		Next: "run as " + system.Admin + ": " + cure,
	}}
}

// isOlder reports whether both versions are releases, and a is the older one.
func isOlder(a, b string) bool {
	return semver.IsValid("v"+a) && semver.IsValid("v"+b) && semver.Compare("v"+a, "v"+b) < 0
}
