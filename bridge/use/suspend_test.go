package use_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// restartFixture is a program on a Zigbee stick, whose agent has an empty registry for some time after each restart.
type restartFixture struct {
	fixture *bridgetest.Fixture
	owner   publish.Config
	use     *use.Use
	stop    context.CancelCauseFunc
	events  []string // guarded by Fixture.Set
}

func (s *restartFixture) start(from *use.Saved, unknownFor time.Duration) {
	config, began := s.fixture.Uses(1, session.DefaultHold), time.Now()
	config.Resolve = func(_ context.Context, query string) (use.Target, error) {
		if time.Since(began) < unknownFor {
			return use.Target{}, registry.ErrNotFound
		}
		return use.Target{Owner: bridgetest.Owner, Node: "garage", Device: query, Kind: "zigbee"}, nil
	}
	config.Look = config.Resolve
	config.Report = func(i use.Incident) { s.fixture.Set(func() { s.events = append(s.events, i.Text) }) }

	s.use = use.New(&config, s.fixture.Logger("consumer"), new(inbox), use.NewMemory(session.TakeNormal), use.Options{Device: "garage-zigbee", SurvivesRestart: true})
	if from != nil {
		if err := s.use.Resume(from); err != nil {
			s.fixture.T.Fatal(err)
		}
	}

	ctx, stop := context.WithCancelCause(s.fixture.Ctx)
	s.stop = stop
	s.use.Start(ctx, &s.fixture.Running, func(error) {})
	time.Sleep(time.Second)
}

// TestRestartChangesNothingAfterwards checks that each fault produces the same events whether or not the
// consumer's agent is restarted.
func TestRestartChangesNothingAfterwards(t *testing.T) {
	stick := bridgetest.USB(zigbeePath, "1cf1", "0030", "", "1-1")
	ownerAway := func(s *restartFixture, meanwhile func()) {
		s.fixture.Set(func() { s.fixture.Down = true })
		s.fixture.Publisher.EndPeer(identity.NodeID{1}, session.CloseError{Code: session.CodeShuttingDown})
		synctest.Wait()
		s.fixture.RestartOwner(s.owner)
		meanwhile()
		s.fixture.Set(func() { s.fixture.Down = false })
	}

	for name, c := range map[string]struct {
		fault    func(s *restartFixture, restart func())
		isHungUp bool
	}{
		"a replug": {isHungUp: true, fault: func(s *restartFixture, restart func()) {
			restart()
			time.Sleep(5 * time.Second)
			s.fixture.Unplug()
			time.Sleep(3 * time.Second)
			s.fixture.Plug(stick)
		}},
		"a reboot of the owner around the restart": {isHungUp: true, fault: func(s *restartFixture, restart func()) {
			ownerAway(s, func() { time.Sleep(6 * time.Second); restart(); time.Sleep(5 * time.Second) })
		}},
		"a restart of the owner": {fault: func(s *restartFixture, restart func()) {
			restart()
			time.Sleep(20 * time.Second)
			ownerAway(s, func() { time.Sleep(2 * time.Second) })
		}},
	} {
		play := func(restarts bool) (events []string) {
			synctest.Test(t, func(t *testing.T) {
				s := &restartFixture{}
				s.owner.Policy.Rules = []profile.Rule{{Match: profile.Match{VID: "1cf1"}, Name: "garage-zigbee", Hold: 2 * time.Minute}}
				s.fixture = bridgetest.NewFixture(t, s.owner, stick)
				defer s.fixture.Close()
				synctest.Wait()
				s.start(nil, 0)

				c.fault(s, func() {
					if !restarts {
						time.Sleep(time.Second)
						return
					}
					s.stop(use.ErrShutdown)
					s.use.Wait()
					s.start(s.use.Save(), 2*time.Second)
				})

				time.Sleep(10 * time.Second)
				s.fixture.Set(func() { events = slices.Clone(s.events) })
			})
			return events
		}

		want := play(false)
		if isHungUp := strings.Contains(strings.Join(want, "\n"), "lost power"); isHungUp != c.isHungUp {
			t.Errorf("%s: events without a restart = %q; want a hang-up for lost power: %v", name, want, c.isHungUp)
		}

		if got := play(true); !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(want))) {
			t.Errorf("%s, with a restart:\nhave %q\nwant %q", name, got, want)
		}
	}
}

// TestResumedUseNamesItsOwner checks that messages have the owner's name, not its ID, while the registry is still empty.
func TestResumedUseNamesItsOwner(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &restartFixture{fixture: bridgetest.NewFixture(t, publish.Config{}, bridgetest.USB(zigbeePath, "1cf1", "0030", "", "1-1"))}
		defer s.fixture.Close()
		synctest.Wait()
		s.start(nil, 0)
		s.stop(use.ErrShutdown)
		s.use.Wait()

		s.fixture.Set(func() { s.fixture.Down = true })
		s.start(s.use.Save(), 20*time.Second)
		time.Sleep(6 * time.Second)
		if err := s.use.Status().Err; err == nil || !strings.Contains(err.Error(), "host garage") {
			t.Errorf("the failure is %q, want one that names host garage", err)
		}
	})
}

// TestReplugBeforeTheRegistryKnows replugs a stick while the restarted consumer's registry is still empty. The
// program must be hung up once the device's kind is known.
func TestReplugBeforeTheRegistryKnows(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stick := bridgetest.USB(zigbeePath, "1cf1", "0030", "", "1-1")
		s := &restartFixture{fixture: bridgetest.NewFixture(t, publish.Config{}, stick)}
		defer s.fixture.Close()
		synctest.Wait()
		s.start(nil, 0)
		s.stop(use.ErrShutdown)
		s.use.Wait()
		s.start(s.use.Save(), 20*time.Second)
		s.fixture.Unplug()
		time.Sleep(3 * time.Second)
		s.fixture.Plug(stick)
		time.Sleep(25 * time.Second)
		if !s.use.View().Over {
			t.Errorf("the program is not hung up: %+v", s.use.Status())
		}
	})
}
