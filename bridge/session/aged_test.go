package session_test

import (
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// Old and fresh bytes reach the session at the same moment. It drops only the old ones, whether it has a stream
// already, learns the limit later, or is saved and restored in between.
func TestWriteAged(t *testing.T) {
	for _, stream := range []string{"before", "after", "after a restart"} {
		end := session.NewEnd(0)
		if stream == "before" {
			connectWithLimit(t, end, 0)
		}
		end.WriteCommand(0, make([]byte, 1), 0, session.WriteAge{OutageAge: 0})
		end.WriteCommand(0, make([]byte, 10), 0, session.WriteAge{OutageAge: 2 * time.Second})
		end.WriteCommand(0, make([]byte, 100), 0, session.WriteAge{OutageAge: 0})
		end.WriteCommand(0, make([]byte, 1000), 0, session.WriteAge{OutageAge: 900 * time.Millisecond})

		if stream == "after a restart" {
			var err error
			if end, err = session.Restore(0, end.Save()); err != nil {
				t.Fatal(err)
			}
		}
		if stream != "before" {
			connectWithLimit(t, end, 0)
		}
		if got := end.Dropped(); got != 10 {
			t.Errorf("with a stream %s: dropped %d bytes, want 10", stream, got)
		}
	}
}

// A program writes ten commands per second during a five-minute outage, more than the session can timestamp
// individually. All stale commands must still be dropped. Fresh ones survive if the limit was known during the
// outage.
func TestManyCommandsInOutage(t *testing.T) {
	const commands, fresh = 3000, 10
	for limitInOutage, want := range map[time.Duration]uint64{time.Second: commands - fresh, 0: commands} {
		end := session.NewEnd(0)
		end.SetMaxStale(limitInOutage)
		var now time.Duration
		for range commands {
			end.Write(now, []byte{1})
			now += 100 * time.Millisecond
		}

		connectWithLimit(t, end, now)
		if got := end.Dropped(); got != want {
			t.Errorf("with the limit %v in the outage: dropped %d commands, want %d", limitInOutage, got, want)
		}
	}
}

func connectWithLimit(t *testing.T, end *session.End, now time.Duration) {
	t.Helper()
	end.SetMaxStale(time.Second)
	if err := end.Connect(now, 0, session.DefaultWindow); err != nil {
		t.Fatal(err)
	}
}
