package service

import (
	"fmt"
	"regexp"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry/naming"
)

// OutdatedNotes returns a note if the agent at socket is this host's service, and runs an older or a different
// version than this program. running is the agent's version, and own is this program's.
func OutdatedNotes(socket, running, own string) []client.Problem {
	installed, isService := client.FindService(socket)
	cause := describeOutdated(running, own)
	if !isService || cause == "" {
		return nil
	}

	cure := upgradeCommand(installed)
	if cure == "" {
		return nil
	}
	return []client.Problem{{
		Code: problem.NoteAgentOutdated, Object: "agent", Cause: cause, Summary: "agent: " + cause,
		Next: "run as " + system.Admin + ": " + cure,
	}}
}

// describeOutdated says how the running version differs from the installed one. It returns "" if the running one is a
// newer release, or may be the same code.
func describeOutdated(running, own string) string {
	switch {
	case plainRelease.MatchString(running) && plainRelease.MatchString(own):
		if semver.Compare("v"+running, "v"+own) < 0 {
			return fmt.Sprintf("version %s is installed, but the service still runs %s", own, running)
		}
	case isDifferentCommit(running, own):
		return fmt.Sprintf("version %s is installed, but the service runs a different version, %s", own, naming.Printable(running))
	}
	return ""
}

var (
	// plainRelease matches the versions that can be ordered. Semantic versioning would put the later build
	// 0.10.0-3-g1234567 before 0.10.0.
	plainRelease = regexp.MustCompile(`^\d+\.\d+\.\d+$`)
	// commitHash finds the hash in 1234567 and 0.10.0-3-g1234567 from git describe, in dev-1234567890ab from go build,
	// and in 0.10.1-0.20270104120000-1234567890ab from go install.
	commitHash = regexp.MustCompile(`(?:^|-g?)([0-9a-f]{7,40})$`)
)

// isDifferentCommit reports whether two versions name different commits, each by its hash or its tag. It ignores
// uncommitted changes. A tag and a hash count as different, although the tag may point to that hash.
func isDifferentCommit(a, b string) bool {
	a, b = withoutDirty(a), withoutDirty(b)
	hashA, hashB := commitHash.FindStringSubmatch(a), commitHash.FindStringSubmatch(b)
	if hashA != nil && hashB != nil {
		return !strings.HasPrefix(hashA[1], hashB[1]) && !strings.HasPrefix(hashB[1], hashA[1])
	}

	namesCommit := func(version string) bool { return commitHash.MatchString(version) || semver.IsValid("v"+version) }
	return namesCommit(a) && namesCommit(b) && a != b
}

func withoutDirty(version string) string {
	return strings.TrimSuffix(strings.TrimSuffix(version, "-dirty"), "+dirty")
}
