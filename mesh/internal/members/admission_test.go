package members_test

import (
	"testing"
	"testing/synctest"

	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/roster"
)

// A member forwards the valid records of two hosts, of which this host admits only one. The other must neither enter
// the roster nor get a path.
func TestForwardedRecordNeedsAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		admitted, refused := f.sign(1, 10, 1), f.sign(2, 20, 1)
		f.refused = refused.ID()
		m, stop := f.start()
		defer stop()

		for signed, want := range map[roster.Signed]bool{admitted: true, refused: false} {
			m.HandleRecord(signed)

			_, isInRoster := f.roster.Get(signed.ID())
			_, hasPath := f.HolderOf(signed.Record().WireGuard)
			if isInRoster != want || hasPath != want {
				t.Errorf("the host is in the roster: %v, has a path: %v; want %v for both", isInRoster, hasPath, want)
			}
		}
	})
}

// A member is taken off the allowlist while the agent is stopped. The saved list of members must not bring it back.
func TestSavedRecordNeedsAdmission(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		admitted, refused := f.sign(1, 10, 1), f.sign(2, 20, 1)
		m, stop := f.start()
		for _, signed := range []roster.Signed{admitted, refused} {
			f.Verify(signed.ID()) // only verified members are saved
			m.HandleJoined(&join.Peer{Record: signed})
		}
		stop()

		f.refused = refused.ID()
		_, stop = f.start()
		defer stop()

		for signed, want := range map[roster.Signed]bool{admitted: true, refused: false} {
			if _, got := f.roster.Get(signed.ID()); got != want {
				t.Errorf("after the restart, the host is in the roster: %v, want %v", got, want)
			}
		}
	})
}
