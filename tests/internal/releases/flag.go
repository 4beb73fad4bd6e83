package releases

import (
	"flag"
	"slices"
	"testing"

	"github.com/serialspan/serialspan/tests/internal/lab"
)

var (
	otherProgram = flag.String("program", "", "run the tests that call ProgramUnderTest with the binary at this absolute `path`")
	ownerRelease = flag.String("owner", "", "in TestOrdinaryDay and TestGuarantees, run this `release` on the host with the devices")
	meteredHost  = flag.String("metered", "", "in TestOrdinaryDay and TestGuarantees, set mesh.metered on this `host`: owner or consumer")
)

// ProgramUnderTest returns the binary that -program names, or else that of this tree.
func ProgramUnderTest(t *testing.T) string {
	t.Helper()
	if *otherProgram != "" {
		return *otherProgram
	}
	return lab.Program(t)
}

// OwnerUnderTest returns the binary of the release that -owner names, or else ProgramUnderTest.
func OwnerUnderTest(t *testing.T) string {
	t.Helper()
	if *ownerRelease == "" {
		return ProgramUnderTest(t)
	}

	i := slices.IndexFunc(Promised, func(r Release) bool { return r.Version == *ownerRelease })
	if i < 0 {
		t.Fatalf("-owner: there is no release %q; the newest is %s", *ownerRelease, Newest().Version)
	}
	return lab.ProgramOf(t, Promised[i].Revision)
}

// MeshUnderTest returns the mesh sections of the owner's and the consumer's configuration, according to -metered.
func MeshUnderTest(t *testing.T) (owner, consumer lab.Settings) {
	t.Helper()
	owner, consumer = lab.Settings{}, lab.Settings{}
	switch *meteredHost {
	case "":
	case "owner":
		owner["metered"] = true
	case "consumer":
		consumer["metered"] = true
	default:
		t.Fatalf("-metered: %q is not a valid host; use owner or consumer", *meteredHost)
	}
	return owner, consumer
}
