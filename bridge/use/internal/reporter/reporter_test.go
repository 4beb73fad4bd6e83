package reporter_test

import (
	"slices"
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
