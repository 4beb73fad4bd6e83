package wait_test

import (
	"errors"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/goleak"

	"github.com/serialspan/serialspan/tests/wait"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// recorder is a fake testing.TB that records Fatalf instead of failing the real test.
type recorder struct {
	testing.TB
	said string
}

func (r *recorder) Fatalf(format string, args ...any) {
	r.said = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

func TestWait(t *testing.T) {
	const never = time.Hour
	check := func(at time.Time) func() error {
		return func() error {
			if time.Now().Before(at) {
				return errors.New("it is absent")
			}
			return nil
		}
	}

	waitFor := func(tb testing.TB, at time.Time) { wait.For(tb, "the stick", check(at)) }
	within := func(tb testing.TB, at time.Time) { wait.Within(tb, "the stick", time.Second, check(at)) }
	until := func(tb testing.TB, at time.Time) {
		wait.Until(tb, "the stick", func() bool { return check(at)() == nil })
	}
	every := func(tb testing.TB, at time.Time) { wait.For(tb, "the stick", wait.Every(time.Second, check(at))) }
	receive := func(tb testing.TB, at time.Time) { wait.Receive(tb, "the stick", time.After(time.Until(at))) }
	virtual := func(tb testing.TB, at time.Time) {
		wait.InVirtualTime(tb, time.Minute, "the stick", func() bool { return check(at)() == nil })
	}

	for _, test := range []struct {
		name        string
		wait        func(testing.TB, time.Time)
		comes, ends time.Duration
		says        string
	}{
		{"For, at once", waitFor, 0, 0, ""},
		{"For, soon", waitFor, 3 * time.Millisecond, 3 * time.Millisecond, ""},
		{"For, on a stalled host", waitFor, 100 * time.Second, 100 * time.Second, ""},
		{"For, never", waitFor, never, wait.Limit, "wait for the stick: not within 2m0s: it is absent"},
		{"Within, in time", within, 900 * time.Millisecond, 900 * time.Millisecond, ""},
		{"Within, late", within, 1100 * time.Millisecond, time.Second, "wait for the stick: not within 1s: it is absent"},
		{"Until", until, time.Minute, time.Minute, ""},
		{"Until, never", until, never, wait.Limit, "wait for the stick: not within 2m0s: it does not hold"},
		{"Every, at once", every, 0, 0, ""},
		{"Every, between two checks", every, 2100 * time.Millisecond, 3 * time.Second, ""},
		{"InVirtualTime, soon", virtual, 3 * time.Millisecond, 3 * time.Millisecond, ""},
		{"InVirtualTime, after a second", virtual, time.Second, time.Second, ""},
		{"InVirtualTime, at the limit", virtual, time.Minute, time.Minute, ""},
		{"InVirtualTime, just too late", virtual, time.Minute + 1, time.Minute, "wait for the stick: not within 1m0s"},
		{"Receive", receive, time.Minute, time.Minute, ""},
		{"Receive, never", receive, never, wait.Limit, "wait for the stick: not within 2m0s"},
	} {
		t.Run(test.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r, start, ended := &recorder{TB: t}, time.Now(), make(chan struct{})
				go func() {
					defer close(ended)
					test.wait(r, start.Add(test.comes))
				}()
				<-ended

				late := time.Since(start) - test.ends
				if r.said != test.says || late < 0 || late > min(test.ends/5, 25*time.Millisecond) {
					t.Errorf("the wait ended after %v with the failure %q, want about %v and %q", test.ends+late, r.said, test.ends, test.says)
				}
			})
		})
	}
}
