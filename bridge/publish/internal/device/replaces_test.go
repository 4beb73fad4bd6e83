package device_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
)

// TestKickedWhileAway checks that a consumer that was kicked while unreachable does not take the device back when
// it reconnects.
func TestKickedWhileAway(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{Hold: time.Minute}, bridgetest.Zwave)
		defer f.Close()
		first, second := f.Consumer(1, time.Minute), f.Consumer(2, time.Minute)
		one := f.OpenRaw(first, "garage-zwave", session.TakeNormal)

		f.Set(func() { f.Down = true })
		f.Cut()
		time.Sleep(10 * time.Second)
		f.Set(func() { f.Down = false })
		two := f.OpenRaw(second, "garage-zwave", session.TakeNormal)
		time.Sleep(30 * time.Second)
		if d := f.Device("garage-zwave"); d.User != second.ID {
			t.Errorf("user = %v, want the second consumer", d.User)
		}

		_ = two.Close()
		time.Sleep(3 * time.Second)
		if d := f.Device("garage-zwave"); d.User != first.ID {
			t.Errorf("user after the release = %v (state %v), want the first consumer", d.User, d.State)
		}
		_ = one.Close()
	})
}

// TestESPHomeAfterCrash checks that a session left behind by a crashed agent does not block that agent's next
// ESPHome client.
func TestESPHomeAfterCrash(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
		defer f.Close()
		me, other := f.Consumer(1, 0).ID, f.Consumer(2, 0).ID
		open := func(id byte, kind string) session.Open {
			return session.Open{Device: "garage-zwave", ID: session.ID{id}, Kind: kind, Take: session.TakePolite}
		}
		if _, err := f.TryOwner(me, open(1, "esphome")); err != nil {
			t.Fatal(err)
		}

		_, whileConnected := f.TryOwner(me, open(2, "esphome"))
		f.Cut()
		synctest.Wait()
		_, ofOther := f.TryOwner(other, open(3, "esphome"))
		_, otherKind := f.TryOwner(me, open(4, "tcp"))
		for i, err := range []error{whileConnected, ofOther, otherKind} {
			if !errors.Is(err, session.CodeBusy) {
				t.Errorf("open %d: %v, want busy", i+2, err)
			}
		}

		if _, err := f.TryOwner(me, open(5, "esphome")); err != nil {
			t.Errorf("the next client is refused: %v", err)
		}
	})
}

// TestDisconnectedBrowser: a browser tab never resumes its session, so the device is not reserved for it.
func TestDisconnectedBrowser(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
		defer f.Close()
		me, other := f.Consumer(1, 0).ID, f.Consumer(2, 0).ID
		open := func(id byte, kind string) session.Open {
			return session.Open{Device: "garage-zwave", ID: session.ID{id}, Kind: kind, Take: session.TakePolite}
		}

		if _, err := f.TryOwner(me, open(1, "browser")); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
		if _, err := f.TryOwner(other, open(2, "pty")); !errors.Is(err, session.CodeBusy) {
			t.Errorf("while the tab is connected: %v, want busy", err)
		}

		f.Cut()
		synctest.Wait()
		if _, err := f.TryOwner(other, open(3, "pty")); err != nil {
			t.Errorf("the disconnected tab keeps a program out: %v", err)
		}

		f.Cut()
		synctest.Wait()
		if _, err := f.TryOwner(me, open(4, "browser")); !errors.Is(err, session.CodeBusy) {
			t.Errorf("while the program is disconnected: %v, want busy", err)
		}
	})
}

// TestOvertakenOpen checks that an OPEN ends the sessions listed in Replaces, and that a delayed OPEN for one of
// them is refused.
func TestOvertakenOpen(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, bridgetest.Refusing(), bridgetest.Zwave)
		defer f.Close()
		me, other := f.Consumer(1, 0).ID, f.Consumer(2, 0).ID
		old, late, now := session.ID{1}, session.ID{2}, session.ID{3}
		if _, err := f.TryOwner(me, session.Open{Device: "garage-zwave", ID: old}); err != nil {
			t.Fatal(err)
		}
		f.Cut()
		synctest.Wait()

		if _, err := f.TryOwner(other, session.Open{Device: "garage-zwave", ID: session.ID{4}, Replaces: []session.ID{old}}); !errors.Is(err, session.CodeBusy) {
			t.Errorf("replacing another node's session: got %v, want busy", err)
		}
		if _, err := f.TryOwner(me, session.Open{Device: "garage-zwave", ID: now, Replaces: []session.ID{old, late}}); err != nil {
			t.Fatalf("replacing the node's own session failed: %v", err)
		}

		f.Update(profile.Policy{}) // by default, a new session kicks the old one
		synctest.Wait()
		for _, open := range []session.Open{{ID: old, Resume: true}, {ID: old}, {ID: late}} {
			open.Device, open.Take = "garage-zwave", session.TakeNormal
			if _, err := f.TryOwner(me, open); !errors.Is(err, session.CodeKicked) {
				t.Errorf("delayed OPEN of a replaced session: got %v, want CodeKicked", err)
			}
		}

		// An existing session accepts an OPEN only if its Attempt is higher than all earlier ones.
		again := session.Open{Device: "garage-zwave", ID: now, Resume: true, Attempt: 3}
		if _, err := f.TryOwner(me, again); err != nil {
			t.Fatal(err)
		}
		for again.Attempt = 1; again.Attempt <= 3; again.Attempt++ {
			for _, again.Resume = range []bool{true, false} {
				if _, err := f.TryOwner(me, again); !errors.Is(err, session.CodeKicked) {
					t.Errorf("attempt %d after attempt 3: got %v, want CodeKicked", again.Attempt, err)
				}
			}
		}
		if all := f.Publisher.Sessions(); len(all) != 1 || all[0].ID != now {
			t.Errorf("sessions = %+v, want only %v", all, now)
		}
	})
}
