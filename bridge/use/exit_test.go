package use_test

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// nowhere is the Sink of a program that has exited.
type nowhere struct{}

func (nowhere) Write(p []byte) (int, error)            { return len(p), nil }
func (nowhere) TryWrite(p []byte) (int, error)         { return len(p), nil }
func (nowhere) SetWriteDeadline(time.Time) error       { return nil }
func (nowhere) Apply(context.Context, session.Control) {}
func (nowhere) Purge(uint64)                           {}

// A script writes a command in an outage and exits. The next program has the port open for a while, and only reads.
func TestCommandWaitsForItsListener(t *testing.T) {
	const s, hold = time.Second, 10 * time.Minute
	for name, test := range map[string]struct {
		kind        string
		from, until time.Duration // when the listener has the port open
		outage      time.Duration
		isPod       bool
		arrives     bool
	}{
		"a listener":                 {from: s, until: time.Hour, outage: 5 * time.Minute, arrives: true},
		"a listener just in time":    {from: 14 * s, until: time.Hour, outage: 100 * s, arrives: true},
		"a listener that is late":    {from: 16 * s, until: time.Hour, outage: 100 * s},
		"a listener that has left":   {from: s, until: 99 * s, outage: 100 * s},
		"an outage beyond the hold":  {from: s, until: time.Hour, outage: hold + s},
		"no listener":                {outage: 100 * s},
		"a radio":                    {kind: "thread", from: s, until: time.Hour, outage: 100 * s},
		"a listener in a pod":        {isPod: true, from: s, until: time.Hour, outage: 100 * s, arrives: true},
		"no listener in a pod":       {isPod: true, outage: 100 * s},
		"a printer's job from a pod": {isPod: true, kind: "printer", outage: 100 * s, arrives: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				rule := profile.Rule{Match: profile.Match{VID: bridgetest.Pinned.Hardware.VID}, Name: "lab", Hold: hold}
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{rule}}}, bridgetest.Pinned)
				defer f.Close()
				time.Sleep(time.Minute)
				f.Set(func() { f.Kind, f.Down = test.kind, true })

				config := f.Uses(1, session.DefaultHold)
				config.LastHold = hold
				if test.isPod {
					config.Hold = session.ClaimHold
					config.LastHold = 0
				}
				began := time.Now()
				readFor := func() time.Duration {
					if now := time.Since(began); now > test.from && now < test.until {
						return now - test.from
					}
					return 0
				}
				defer time.AfterFunc(test.outage, func() { f.Set(func() { f.Down = false }); f.Changed() }).Stop()

				var workers sync.WaitGroup
				defer workers.Wait()
				u := use.New(&config, f.Logger("consumer"), nowhere{}, use.NewMemory(session.TakeNormal), use.Options{Device: "lab", ReadFor: readFor})
				u.Start(t.Context(), &workers, func(error) {})
				_, _ = u.SendStamped([]byte("start"), u.Clock.Now())
				u.Finish(u.HoldTime(), nil)

				arrived := f.Port(bridgetest.Pinned.Path).ToDevice.Len() > 0
				if arrived != test.arrives || (u.View().Lost > 0) == arrived || u.Exit.HasLostLastBytes() == arrived {
					t.Errorf("the command arrived: %v, with %d lost bytes; want %v, and otherwise a loss", arrived, u.View().Lost, test.arrives)
				}
			})
		})
	}
}
