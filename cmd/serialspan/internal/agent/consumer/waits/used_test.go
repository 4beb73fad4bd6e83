package waits_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestUseOutlastsTheStreamByAMinute(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tracker := waits.New()
		after := func(wait time.Duration, want bool) {
			t.Helper()
			time.Sleep(wait)
			if used := tracker.Used(); used[waits.Device{Owner: identity.NodeID{1}, Name: "lock"}] != want {
				t.Errorf("Used returned %v, want lock included = %v", used, want)
			}
		}
		after(0, false)
		o, _, _ := begin(t, tracker, "", "9600n81")
		after(time.Hour, true)
		o.Close()
		after(time.Minute, true)
		after(time.Second, false)
	})
}

// A resumed stream continues the session's byte counts. Sessions on local devices are omitted, because the
// publisher lists them.
func TestProgramSessionsAfterResume(t *testing.T) {
	tracker := waits.New()
	begin(t, tracker, "", "")
	o, id := dial(tracker), session.ID{1}
	open, _ := session.AppendOpen(nil, session.Open{Protocol: session.Protocol, Device: "lock", ID: id, Window: 1024, Resume: true, Next: 7})
	accept, _ := session.AppendAccept(nil, session.Accept{Protocol: session.Protocol, ID: id, Window: 1024, Resumed: true, Next: 3})
	o.Write(open)
	o.fromOwner(accept)
	if all := tracker.ProgramSessions(identity.NodeID{2}); len(all) != 1 || all[0].Sent != 3 || all[0].Received != 7 {
		t.Errorf("got %+v, want one session with 3 bytes sent and 7 received", all)
	}
	if all := tracker.ProgramSessions(identity.NodeID{1}); len(all) != 0 {
		t.Errorf("on the owner: got %+v, want none", all)
	}
}
