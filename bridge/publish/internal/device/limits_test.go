package device_test

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// TestSessionLimits checks a device's session limits: 16 writers and 16 readers per node, and 64 of each in total. Closing
// a session frees a slot.
func TestSessionLimits(t *testing.T) {
	const ofNode, inAll = 16, 64
	for _, test := range []struct {
		name string
		open session.Open
		text string
	}{
		{"reading", session.Open{Device: "garage-zwave", ReadOnly: true}, `has 16 sessions on "garage-zwave" that only read`},
		{"writing", session.Open{Device: "garage-zwave"}, `has 16 sessions on "garage-zwave" that write`},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				f := bridgetest.NewFixture(t, busy(profile.BusyShare), bridgetest.Zwave)
				defer f.Close()
				synctest.Wait()

				var last *bridgetest.Peer
				for node := byte(1); node <= inAll/ofNode; node++ {
					for range ofNode {
						p, err := f.TryOwner(identity.NodeID{node}, test.open)
						if err != nil {
							t.Fatalf("node %d: %v", node, err)
						}
						last = p
					}
					_, err := f.TryOwner(identity.NodeID{node}, test.open)
					if !errors.Is(err, session.CodeFull) || !strings.Contains(err.Error(), test.text) {
						t.Errorf("node %d over its limit: got %v, want CodeFull with %q", node, err, test.text)
					}
				}

				if _, err := f.TryOwner(identity.NodeID{99}, test.open); !errors.Is(err, session.CodeFull) || !strings.Contains(err.Error(), "has 64 sessions") {
					t.Errorf("over the total limit: got %v, want CodeFull with the limit of 64", err)
				}

				other := test.open
				other.ReadOnly = !other.ReadOnly
				if _, err := f.TryOwner(identity.NodeID{1}, other); err != nil {
					t.Errorf("open with the other access mode failed: %v", err)
				}

				last.Close()
				if _, err := f.TryOwner(identity.NodeID{99}, test.open); err != nil {
					t.Errorf("open failed after a session was closed: %v", err)
				}
			})
		})
	}
}

// TestQuickReaders opens and closes 1,000 read-only sessions. Notifications to the writer must be rate-limited,
// and the owner must still remember a kicked session and refuse to resume it.
func TestQuickReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := bridgetest.NewFixture(t, publish.Config{}, bridgetest.Zwave)
		defer f.Close()
		away := session.Open{Device: "garage-zwave", ID: session.ID{9}, Take: session.TakeNormal}
		f.DialOwner(away)
		f.Cut()
		synctest.Wait()
		writer, err := f.TryOwner(identity.NodeID{2}, session.Open{Device: "garage-zwave", Take: session.TakeNormal})
		if err != nil {
			t.Fatal(err)
		}

		const seconds = 5
		for range seconds {
			for range 200 {
				reader, err := f.TryOwner(identity.NodeID{3}, session.Open{Device: "garage-zwave", ReadOnly: true})
				if err != nil {
					t.Fatal(err)
				}
				reader.Close()
				time.Sleep(5 * time.Millisecond)
			}
		}
		if told := len(writer.Told(session.KindUsers)); told == 0 || told > 2*seconds+1 {
			t.Errorf("the writer got %d user notifications in %d s, want 1 to %d", told, seconds, 2*seconds+1)
		}

		away.Resume, away.Attempt = true, 1
		if _, err := f.TryOwner(identity.NodeID{1}, away); !errors.Is(err, session.CodeKicked) {
			t.Errorf("resuming the kicked session: got %v, want CodeKicked", err)
		}
		writer.Close()
	})
}
