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
	"github.com/serialspan/serialspan/mesh/identity"
)

func TestSecondProgramAtAPrinter(t *testing.T) {
	type scene func(f *bridgetest.Fixture, first *bridgetest.Peer)
	printsUntil := func(ago time.Duration) scene {
		return func(_ *bridgetest.Fixture, first *bridgetest.Peer) {
			time.Sleep(time.Minute)
			first.Write([]byte("G1\n"))
			time.Sleep(ago)
		}
	}
	prints := printsUntil(time.Second)
	reports := func(f *bridgetest.Fixture, _ *bridgetest.Peer) {
		for range 12 {
			_, _ = f.Port(bridgetest.Pinned.Path).FromDevice.Write([]byte("T:180\n"))
			time.Sleep(5 * time.Second)
		}
	}
	both := func(a, b scene) scene {
		return func(f *bridgetest.Fixture, first *bridgetest.Peer) {
			a(f, first)
			b(f, first)
		}
	}
	hasNoPaper := func(_ *bridgetest.Fixture, first *bridgetest.Peer) {
		first.Write(bridgetest.Noise(1, 100_000))
		time.Sleep(time.Minute)
	}

	printer := profile.Rule{Kind: "printer"}
	for name, c := range map[string]struct {
		rule      profile.Rule
		before    scene
		second    session.Open
		isRefused bool
		wantTook  time.Duration
	}{
		"in a print":                   {rule: printer, before: printsUntil(9 * time.Second), isRefused: true},
		"while the printer heats":      {rule: printer, before: both(prints, reports), isRefused: true},
		"while it has no paper":        {rule: printer, before: hasNoPaper, isRefused: true},
		"before the first one's bytes": {rule: printer, before: func(*bridgetest.Fixture, *bridgetest.Peer) {}, isRefused: true},

		"after a pause":          {rule: printer, before: printsUntil(10 * time.Second)},
		"the first only listens": {rule: printer, before: reports},
		"a forgotten terminal": {rule: printer, before: both(prints, func(f *bridgetest.Fixture, first *bridgetest.Peer) {
			for range 11 {
				reports(f, first)
			}
		})},
		"a pod's claim": {rule: printer, before: prints, second: session.Open{Claim: "home/octoprint"}},
		"by force":      {rule: printer, before: prints, second: session.Open{Take: session.TakeForce}},
		"busy: kick":    {rule: profile.Rule{Kind: "printer", Busy: profile.BusyKick}, before: prints},
		"not a printer": {before: prints},
		"after a crash": {rule: printer, before: both(prints, func(f *bridgetest.Fixture, _ *bridgetest.Peer) { f.Cut() })},
		"after a power cut": {
			rule: printer, before: both(prints, func(f *bridgetest.Fixture, _ *bridgetest.Peer) { f.Freeze() }), wantTook: time.Second,
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c.rule.Match, c.rule.Name = profile.Match{VID: bridgetest.Pinned.Hardware.VID}, "lab"
				f := bridgetest.NewFixture(t, publish.Config{Policy: profile.Policy{Rules: []profile.Rule{c.rule}}}, bridgetest.Pinned)
				defer f.Close()
				time.Sleep(time.Minute)
				c.before(f, f.DialOwner(session.Open{Device: "lab"}))
				synctest.Wait()

				began := time.Now()
				c.second.Device = "lab"
				_, err := f.TryOwner(identity.NodeID{2}, c.second)
				if took := time.Since(began); errors.Is(err, session.CodeBusy) != c.isRefused || (err != nil) != c.isRefused || took != c.wantTook {
					t.Errorf("the second open returned %v after %v; want refused: %t, after %v", err, took, c.isRefused, c.wantTook)
				}
			})
		})
	}
}
