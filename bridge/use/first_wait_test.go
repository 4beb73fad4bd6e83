package use_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// A program writes a command in an outage, before its first session. Then its host is suspended.
func TestFirstCommandAgesDuringSuspend(t *testing.T) {
	const night = 8 * time.Hour
	for title, test := range map[string]struct {
		hold, before, after time.Duration // before and after are the suspends around the program's run
		exits, arrives      bool
	}{
		"an open program":           {after: night},
		"a script":                  {after: night, exits: true},
		"a script with a long hold": {hold: 10 * time.Minute, after: time.Minute, exits: true},
		"a nap":                     {after: 3 * time.Second, exits: true, arrives: true},
		"a script after waking":     {before: night, exits: true, arrives: true},
		"a long hold":               {hold: 10 * time.Minute, after: time.Minute, arrives: true},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				lock := bridgetest.USB("/dev/ttyNONE0", "0403", "6001", "L0CK77", "1-1")
				rule := profile.Rule{Match: profile.Match{Path: lock.Path}, Name: "lock", Hold: test.hold}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, lock)
				defer f.Close()
				f.Set(func() { f.Down = true })

				var laptop hostSleep
				config := f.Uses(1, session.DefaultHold)
				config.Slept, config.LastHold = laptop.total, test.hold
				laptop.suspend(test.before)
				u := use.New(&config, f.Logger("consumer"), new(inbox), use.NewMemory(session.TakeNormal), use.Options{Device: "lock"})
				u.Start(f.Ctx, &f.Running, func(error) {})
				if err := u.Send([]byte("unlock")); err != nil {
					t.Fatal(err)
				}
				if test.exits {
					u.NoteClosed()
					u.YieldTo(nil)()
				}

				time.Sleep(2 * time.Second)
				laptop.suspend(test.after)
				f.Set(func() { f.Down = false })
				f.Changed()
				time.Sleep(10 * time.Second)
				if got := f.Port(lock.Path).ToDevice.Len() > 0; got != test.arrives {
					t.Errorf("the command arrived: %v, want %v", got, test.arrives)
				}
			})
		})
	}
}
