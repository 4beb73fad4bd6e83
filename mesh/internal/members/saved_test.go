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
		w := newWorld(t)
		m, stop := w.start()
		defer stop()
		want := func(after string, saved, maxWrites int) {
			t.Helper()
			time.Sleep(4 * time.Second)
			w.mu.Lock()
			defer w.mu.Unlock()
			records, err := roster.Unmarshal(w.cluster, []byte(w.files[members.File]))
			if err != nil || len(records) != saved || w.writes > maxWrites {
				t.Errorf("after %s: %d members in %d writes (%v), want %d in at most %d", after, len(records), w.writes, err, saved, maxWrites)
			}
			w.writes = 0
		}

		for i := range byte(20) {
			peer := w.reached(1 + i)
			w.Verify(peer.Record.ID())
			m.HandleJoined(peer)
			time.Sleep(150 * time.Millisecond)
		}
		want("20 joins", 20, 2)

		m.HandleRecord(w.sign(30, 40, 1))
		want("an unverified member", 20, 0)
		m.HandleRecord(w.sign(1, 50, 2))
		want("a newer record", 20, 0)
		m.Forget(w.reached(2).Record.ID())
		want("a removal", 19, 1)
		time.Sleep(30 * time.Minute)
		want("half an hour of idling", 19, 0)

		stop()
		m, stop = w.start()
		defer stop()
		m.HandleRecord(w.sign(1, 51, 3))
		want("a restart", 19, 0)
	})
}

// A handshake reveals a higher epoch than the one in the state directory. The handshake must not wait for the new
// epoch to be written to disk.
func TestEpochIsSavedInTheBackground(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t)
		w.delay = time.Minute
		m, stop := w.start()
		if m.IsStateOutdated() {
			t.Error("the state is outdated before any handshake")
		}
		peer, began := w.reached(1), time.Now()
		peer.TheirRecordOfUs, peer.TheirStateOfUs = new(w.sign(0, 7, 9)), join.HeldDead
		if !m.MayComplete(peer) || time.Since(began) > 0 || !m.IsStateOutdated() {
			t.Errorf("the handshake took %v and IsStateOutdated = %t; want it to complete immediately, and true", time.Since(began), m.IsStateOutdated())
		}
		stop()
		if w.epoch != 10 {
			t.Errorf("the stored epoch is %d, want 10", w.epoch)
		}
	})
}
