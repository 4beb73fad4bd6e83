package reporter_test

import (
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/reason"
	"github.com/serialspan/serialspan/bridge/use/internal/reporter"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func TestRecoveryOmitsAdviceAndShortOutages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var got []string
		r := reporter.New(func(i incident.Incident) { got = append(got, i.Text) }, "", "pty", "lock")
		for _, lasted := range []time.Duration{incident.MinOutage, incident.MinOutage - 1} {
			r.NoteFailure(reason.Reason{Kind: reason.Closed, Code: session.CodeRefused, Detail: `not for "a; b"; allow "a; b"`}, lasted)
			r.NoteRecovery(false)
		}

		want := []string{`{program} waited {time} for the device: access refused: not for "a; b"`}
		if !slices.Equal(got, want) {
			t.Errorf("got the incidents %q, want %q", got, want)
		}
	})
}

func TestOutageOfIdleSessionHasMargin(t *testing.T) {
	silent := reason.Reason{Kind: reason.Silent}
	for _, test := range []struct {
		name            string
		cause           reason.Reason
		heard, measured time.Duration
		want            string
	}{
		{"idle", silent, 15 * time.Second, 0, "{time} or more,"},
		{"busy", silent, 6 * time.Second, 0, "{time},"},
		{"measured by the owner", silent, 15 * time.Second, 14 * time.Second, "{time},"},
		{"closed by the owner", reason.Reason{Kind: reason.Closed, Code: session.CodeShuttingDown}, 15 * time.Second, 0, "{time},"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var got string
			r := reporter.New(func(i incident.Incident) { got = i.Text }, "", "pty", "lock")
			r.NoteRecovery(false)
			r.NoteStreamEnd(test.cause, 5*time.Second, time.Now().Add(-test.heard))
			r.ExtendOutage(test.measured)
			r.NoteRecovery(true)
			if want := "{program} had an outage of " + test.want; !strings.HasPrefix(got, want) {
				t.Errorf("%s: got %q, want it to begin with %q", test.name, got, want)
			}
		})
	}
}
