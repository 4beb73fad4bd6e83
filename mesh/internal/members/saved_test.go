package members_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/members"
	"github.com/serialspan/serialspan/mesh/roster"
)

// Changes to the set of verified members are saved within seconds, in batches. Other changes cause no write.
func TestListIsSavedSoon(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		m, stop := f.start()
		defer stop()
		want := func(after string, saved, maxWrites int) {
			t.Helper()
			time.Sleep(4 * time.Second)
			f.mu.Lock()
			defer f.mu.Unlock()
			records, err := roster.Unmarshal(f.cluster, []byte(f.files[members.File]))
			if err != nil || len(records) != saved || f.writes > maxWrites {
				t.Errorf("after %s: %d members in %d writes (%v), want %d in at most %d", after, len(records), f.writes, err, saved, maxWrites)
			}
			f.writes = 0
		}

		for i := range byte(20) {
			peer := f.reached(1 + i)
			f.Verify(peer.Record.ID())
			m.HandleJoined(peer)
			time.Sleep(150 * time.Millisecond)
		}
		want("20 joins", 20, 2)

		m.HandleRecord(f.sign(30, 40, 1))
		want("an unverified member", 20, 0)
		m.HandleRecord(f.sign(1, 50, 2))
		want("a newer record", 20, 0)
		m.Forget(f.reached(2).Record.ID())
		want("a removal", 19, 1)
		time.Sleep(30 * time.Minute)
		want("half an hour of idling", 19, 0)

		stop()
		m, stop = f.start()
		defer stop()
		m.HandleRecord(f.sign(1, 51, 3))
		want("a restart", 19, 0)
	})
}

// A handshake reveals a higher epoch than the one in the state directory. The handshake must not wait for the new
// epoch to be written to disk.
func TestEpochIsSavedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.delay = time.Minute
		m, stop := f.start()
		if m.IsStateOutdated() {
			t.Error("the state is outdated before any handshake")
		}
		peer, began := f.reached(1), time.Now()
		peer.TheirRecordOfUs, peer.TheirStateOfUs = new(f.sign(0, 7, 9)), join.HeldDead
		if !m.MayComplete(peer) || time.Since(began) > 0 || !m.IsStateOutdated() {
			t.Errorf("the handshake took %v and IsStateOutdated = %t; want it to complete immediately, and true", time.Since(began), m.IsStateOutdated())
		}
		stop()
		if f.epoch != 10 {
			t.Errorf("the stored epoch is %d, want 10", f.epoch)
		}
	})
}
