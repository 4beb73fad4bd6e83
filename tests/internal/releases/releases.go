package releases

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

// The Git revisions of the releases, each a full hash or a tag.
const (
	// First is the release before 0.1.0. Later versions can load its state.
	First = "f90d25b03a1ecec1a846b87537cc83b048d6c75d"
	V010  = "77054bb4fd4d35cf8d7e35ffd07fa80505b8f8e6"
	V020  = "f50d576c45dce78632134a4606844cffbd450eed"
	V030  = "b87831bdfb439cb18a3785ff667640dec4c05853"
	V040  = "40c82635ecc8b20aab48cd223af6154138664f8b"
	V050  = "903c05b5066098435a675d6376e92fa812f63ea4"
	V060  = "6d440c9b506dc29e286176b0b288b84b88bb57bd"
	V070  = "1137b5de79eb6317fb07378cdad7ac7ec87a39bf"
	V080  = "468b0e76a36ea5f0819cda059a8e2c0b2aef3036"
	V090  = "c056f833cf27c935919fc86edeb3749cc9da634e"
	V0100 = "0524fa34707ca29e03b628c0f284bbd6b092433f"
	V0110 = "e2c9039e094f63c939785ff1ca949c2927920586"
	V0120 = "42777716857b8250381aabbbef03a0e6214df3f6"
)

// Release is a release whose state the current build must open. The clients and agents of the latest must also work with it.
type Release struct {
	Version, Revision string
	// newFiles are the state files that this release introduced, excluding their .copy backups.
	newFiles []string
}

// Promised lists the releases, oldest first. docs/development/releasing.md explains how to add one.
var Promised = []Release{
	{"0.1.0", V010, []string{
		"attachments.json", "epoch", "esphome.json", "identity", "keys", "lock", "members", "names.json", "opened.json", "published.json", "removed",
	}},
	{"0.2.0", V020, []string{"attachments-v2.json", "board.json", "esphome-identities.json", "terminals.json"}},
	{"0.3.0", V030, []string{
		"events-v1", "history/NAME.history", "published-options.json", "restrictions.json", "standby.json", "zigbee.json",
	}},
	{"0.4.0", V040, []string{"identity.from-another-machine", "modbus.running", "stand-in.json"}},
	{"0.5.0", V050, []string{"access.json", "join-addresses.json", "tty-rules.json", "usb-buses.json", "web-admin.token"}},
	{"0.6.0", V060, []string{"distant", "forgotten", "hubs.json"}},
	{"0.7.0", V070, []string{"dormant", "removal-audit.json", "restricting-file.json"}},
	{"0.8.0", V080, []string{"default-allow.json", "replaced.json"}},
	{"0.9.0", V090, []string{"name-records.json", "opened-protection.json", "removal-delivery.json"}},
	{"0.10.0", V0100, []string{"opened-holds.json", "zwave.json"}},
	{"0.11.0", V0110, nil},
	{"0.12.0", V0120, []string{"app-cluster.json", "attachment-ports.json", "esphome-offers.json", "registry.json", "removal-progress.json"}},
}

// retiredFiles has, for each state file that is still read but no longer created, the first release that omits it.
var retiredFiles = map[string]string{"attachments.json": "0.12.0"}

// Newest returns the latest release.
func Newest() Release { return Promised[len(Promised)-1] }

// IsTested reports whether this run tests against a release. The quick gate tests only against the newest.
func IsTested(revision string) bool {
	return os.Getenv("SERIALSPAN_TEST_RELEASES") != "newest" || revision == Newest().Revision
}

// NewestProgram returns the binary of the latest release.
func NewestProgram(t *testing.T) string {
	t.Helper()
	return lab.ProgramOf(t, Newest().Revision)
}

// Since returns the given release and all later ones.
func Since(version string) []Release {
	return Promised[slices.IndexFunc(Promised, func(r Release) bool { return r.Version == version }):]
}

// IsAtLeast reports whether r has the features of a version.
func (r Release) IsAtLeast(version string) bool {
	return slices.ContainsFunc(Since(version), func(later Release) bool { return later.Version == r.Version })
}

// Files returns the state files that r creates, excluding their .copy backups.
func (r Release) Files() (names []string) {
	for _, earlier := range Promised {
		if r.IsAtLeast(earlier.Version) {
			names = append(names, earlier.newFiles...)
		}
	}
	return slices.DeleteFunc(names, func(name string) bool {
		since, isRetired := retiredFiles[name]
		return isRetired && r.IsAtLeast(since)
	})
}

// ForEach runs a parallel subtest, named after the version, for each tested release from since onwards.
// Callers should build a release only inside its subtest.
func ForEach(t *testing.T, since string, test func(t *testing.T, r Release)) {
	for _, r := range Since(since) {
		if !IsTested(r.Revision) {
			continue
		}
		t.Run(r.Version, func(t *testing.T) {
			t.Parallel()
			test(t, r)
		})
	}
}

// WithPrograms runs a parallel subtest, named after the latest release, with the binaries of that release and of this
// tree.
func WithPrograms(t *testing.T, test func(t *testing.T, before, now string)) {
	t.Run(Newest().Version, func(t *testing.T) {
		t.Parallel()
		test(t, NewestProgram(t), lab.Program(t))
	})
}

// Source returns the directory with a revision's source. It is shared with other tests.
func Source(t *testing.T, revision string) string {
	t.Helper()
	return filepath.Dir(filepath.Dir(lab.ProgramOf(t, revision)))
}
