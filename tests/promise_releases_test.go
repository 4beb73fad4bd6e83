package tests

import (
	"os"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// The Git revisions of the releases, each a full hash or a tag.
const (
	// firstRelease is the release before 0.1.0. Later versions can load its state, but cannot share devices with
	// its agents.
	firstRelease = "f90d25b03a1ecec1a846b87537cc83b048d6c75d"
	release010   = "77054bb4fd4d35cf8d7e35ffd07fa80505b8f8e6"
	release020   = "f50d576c45dce78632134a4606844cffbd450eed"
	release030   = "b87831bdfb439cb18a3785ff667640dec4c05853"
	release040   = "40c82635ecc8b20aab48cd223af6154138664f8b"
	release050   = "903c05b5066098435a675d6376e92fa812f63ea4"
	release060   = "6d440c9b506dc29e286176b0b288b84b88bb57bd"
	release070   = "1137b5de79eb6317fb07378cdad7ac7ec87a39bf"
)

// promisedRelease is a release whose clients, state and agents must stay compatible with the current build.
type promisedRelease struct {
	version, revision string
	// newFiles are the state files that this release introduced, excluding their .copy backups.
	newFiles []string
}

// promisedReleases lists the releases, oldest first. docs/development/releasing.md explains how to add one.
var promisedReleases = []promisedRelease{
	{"0.1.0", release010, []string{
		"attachments.json", "epoch", "esphome.json", "identity", "keys", "lock", "members", "names.json", "opened.json", "published.json", "removed",
	}},
	{"0.2.0", release020, []string{"attachments-v2.json", "board.json", "esphome-identities.json", "terminals.json"}},
	{"0.3.0", release030, []string{
		"events-v1", "history/NAME.history", "published-options.json", "restrictions.json", "standby.json", "zigbee.json",
	}},
	{"0.4.0", release040, []string{"identity.from-another-machine", "modbus.running", "stand-in.json"}},
	{"0.5.0", release050, []string{"access.json", "join-addresses.json", "tty-rules.json", "usb-buses.json", "web-admin.token"}},
	{"0.6.0", release060, []string{"distant", "forgotten", "hubs.json"}},
	{"0.7.0", release070, []string{"dormant", "removal-audit.json", "restricting-file.json"}},
}

func newestRelease() promisedRelease { return promisedReleases[len(promisedReleases)-1] }

// isTested reports whether this run tests against a release. The quick gate tests only against the newest.
func isTested(revision string) bool {
	return os.Getenv("SERIALSPAN_TEST_RELEASES") != "newest" || revision == newestRelease().revision
}

// oldestProgramSince returns the binary of the given release, or that of the newest release if this run skips the
// given one. The calling test must work with either.
func oldestProgramSince(t *testing.T, revision string) string {
	t.Helper()
	if !isTested(revision) {
		revision = newestRelease().revision
	}
	return lab.ProgramOf(t, revision)
}

// releasesSince returns the given release and all later ones.
func releasesSince(version string) []promisedRelease {
	return promisedReleases[slices.IndexFunc(promisedReleases, func(r promisedRelease) bool { return r.version == version }):]
}

// isAtLeast reports whether r has the features of a version.
func (r promisedRelease) isAtLeast(version string) bool {
	return slices.ContainsFunc(releasesSince(version), func(later promisedRelease) bool { return later.version == r.version })
}

// files returns the state files that r creates, excluding their .copy backups.
func (r promisedRelease) files() (names []string) {
	for _, earlier := range promisedReleases {
		if r.isAtLeast(earlier.version) {
			names = append(names, earlier.newFiles...)
		}
	}
	return names
}

// forReleases runs a parallel subtest, named after the version, for each tested release from since onwards.
// Callers should build a release only inside its subtest.
func forReleases(t *testing.T, since string, test func(t *testing.T, r promisedRelease)) {
	for _, r := range releasesSince(since) {
		if !isTested(r.revision) {
			continue
		}
		t.Run(r.version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// withReleases is like forReleases, but passes the paths of the release's binary and the current one.
func withReleases(t *testing.T, since string, test func(t *testing.T, before, now string)) {
	forReleases(t, since, func(t *testing.T, r promisedRelease) { test(t, lab.ProgramOf(t, r.revision), lab.Program(t)) })
}
