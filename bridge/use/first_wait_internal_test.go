package use

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/use/internal/lifecycle"
)

func TestSuspendCountsOnlyBeforeTheFirstSession(t *testing.T) {
	ready := lifecycle.Ready{Hold: 15 * time.Second, SinceStall: time.Hour}
	accepted := []lifecycle.Event{ready, lifecycle.Offered{}, lifecycle.Accepted{}}
	failed := []lifecycle.Event{ready, lifecycle.Ended{Cause: lifecycle.Unreachable}}
	for title, test := range map[string]struct {
		before []lifecycle.Event
		sleep  time.Duration
		after  lifecycle.Event
		want   lifecycle.Action
		isSame bool // want is the action without a suspend
	}{
		"a night between two attempts": {before: failed, sleep: 8 * time.Hour, after: ready, want: lifecycle.HangUp},
		"a night during an attempt":    {before: []lifecycle.Event{ready}, sleep: 8 * time.Hour, after: lifecycle.Offered{}, want: lifecycle.Decline},
		"a nap between two attempts":   {before: failed, sleep: 3 * time.Second, after: ready, isSame: true},
		"a night in a session":         {before: accepted, sleep: 8 * time.Hour, after: lifecycle.Offered{Resumed: true}, isSame: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			play := func(sleep time.Duration) lifecycle.Action {
				slept := time.Hour // before the use, so it must not count
				d := newDecider(&Config{}, Options{Hangup: HangupOutage}, lifecycle.State{})
				d.countSleep(func() time.Duration { return slept })
				for _, e := range test.before {
					d.handle(e)
				}
				slept += sleep
				return d.handle(test.after).Action
			}

			got, awake := play(test.sleep), play(0)
			if (got == awake) != test.isSame || (!test.isSame && got != test.want) {
				t.Errorf("%s: the action is %v, and %v without a suspend; want %v, or the same: %v", title, got, awake, test.want, test.isSame)
			}
		})
	}
}
