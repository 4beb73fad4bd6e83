package tests

import (
	"os"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// The revisions of the releases, each a whole hash or a tag. A test that expects the behaviour of one
// release names it by its constant.
const (
	// firstRelease is the release before 0.1.0. Its state opens, but its agents share no
	// devices with later ones.
	firstRelease = "f90d25b03a1ecec1a846b87537cc83b048d6c75d"
	release010   = "77054bb4fd4d35cf8d7e35ffd07fa80505b8f8e6"
	release020   = "f50d576c45dce78632134a4606844cffbd450eed"
	release030   = "b87831bdfb439cb18a3785ff667640dec4c05853"
	release040   = "40c82635ecc8b20aab48cd223af6154138664f8b"
	release050   = "903c05b5066098435a675d6376e92fa812f63ea4"
	release060   = "6d440c9b506dc29e286176b0b288b84b88bb57bd"
	release070   = "1137b5de79eb6317fb07378cdad7ac7ec87a39bf"
)

// promisedRelease is a release whose programs, state and members work with this tree.
type promisedRelease struct {
	version, revision string
	// newFiles are the files that it has added to the state directory, without their second copies.
	newFiles []string
}

// promisedReleases has the oldest release first. docs/development/releasing.md says how to add one.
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

// oldestProgramSince returns the program of a release, or that of the newest if this run leaves the release out.
// It is for a test that works with either.
func oldestProgramSince(t *testing.T, revision string) string {
	t.Helper()
	if !isTested(revision) {
		revision = newestRelease().revision
	}
	return lab.ProgramOf(t, revision)
}

// releasesSince returns the release of a version and all later ones.
func releasesSince(version string) []promisedRelease {
	return promisedReleases[slices.IndexFunc(promisedReleases, func(r promisedRelease) bool { return r.version == version }):]
}

// isAtLeast reports whether r has the features of a version.
func (r promisedRelease) isAtLeast(version string) bool {
	return slices.ContainsFunc(releasesSince(version), func(later promisedRelease) bool { return later.version == r.version })
}

// files returns the files that r makes in the state directory, without their second copies.
func (r promisedRelease) files() (names []string) {
	for _, earlier := range promisedReleases {
		if r.isAtLeast(earlier.version) {
			names = append(names, earlier.newFiles...)
		}
	}
	return names
}

// forReleases runs a parallel subtest for the release of a version and for each later one, if this run tests
// against it. The subtest's name is the version. Build a release only inside its subtest.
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

// withReleases is forReleases for a test that needs only the release's program and this tree's.
func withReleases(t *testing.T, since string, test func(t *testing.T, before, now string)) {
	forReleases(t, since, func(t *testing.T, r promisedRelease) { test(t, lab.ProgramOf(t, r.revision), lab.Program(t)) })
}
