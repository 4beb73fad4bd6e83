package bridge_test

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/use"
)

func TestLongerHoldAppliesToOpenPort(t *testing.T) {
	withLogger(t, profile.Rule{}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.setHold(10 * time.Minute)

		f.beginOutage()
		f.send(960, 9*time.Minute) // more than a window
		f.endOutage()
		f.wantEverything(t, p)
	})
}

func TestShorterHoldAppliesToOpenPort(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour}, func(t *testing.T, f *loggerFixture) {
		p := f.open()
		f.setHold(time.Minute)

		f.beginOutage()
		f.send(960, 55*time.Second)
		p.wantHungUp(t, false)
		f.Only()

		time.Sleep(25 * time.Second)
		p.wantHungUp(t, true)
		if all := f.Publisher.Sessions(); len(all) > 0 {
			t.Errorf("sessions = %+v, want none", all)
		}
	})
}

// A hold time that is lowered in an outage counts from the start of that outage, and the event gives the real duration.
func TestHoldLoweredInOutage(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Hour}, func(t *testing.T, f *loggerFixture) {
		f.open()
		f.beginOutage()
		f.send(960, 5*time.Minute)
		f.setHold(time.Minute)

		events := f.incidentsOf(incident.Hangup)
		if len(events) != 1 || events[0].Lasted.Round(time.Minute) != 5*time.Minute {
			t.Errorf("hang-ups = %+v, want one after 5 minutes", events)
		}
	})
}

func TestLongerHoldAppliesToUnpluggedDevice(t *testing.T) {
	withLogger(t, profile.Rule{}, func(t *testing.T, f *loggerFixture) {
		f.open()
		f.Unplug()
		time.Sleep(5 * time.Second)
		f.setHold(time.Minute)

		time.Sleep(50 * time.Second)
		f.Only()
		time.Sleep(10 * time.Second)
		if all := f.Publisher.Sessions(); len(all) > 0 {
			t.Errorf("sessions = %+v, want none", all)
		}
	})
}

func TestEachHoldIsReportedToTheConsumer(t *testing.T) {
	withLogger(t, profile.Rule{Hold: time.Minute}, func(t *testing.T, f *loggerFixture) {
		var got []time.Duration
		f.start(1, use.Options{}, func(c *use.Config) {
			c.OnHold = func(d time.Duration, _ string) { f.Set(func() { got = append(got, d) }) }
		})
		f.setHold(time.Hour)
		f.setHold(time.Hour)

		f.Set(func() {
			if want := []time.Duration{time.Minute, time.Hour}; !slices.Equal(got, want) {
				t.Errorf("hold times = %v, want %v", got, want)
			}
		})
	})
}

func withLastHold(d time.Duration) func(*use.Config) {
	return func(c *use.Config) { c.LastHold = d }
}

func TestLastHoldAppliesBeforeFirstSession(t *testing.T) {
	for _, test := range []struct {
		name         string
		hold, outage time.Duration
		isHungUp     bool
	}{
		{"the outage ends in time", 2 * time.Minute, 100 * time.Second, false},
		{"the outage is too long", 2 * time.Minute, 130 * time.Second, true},
		{"the hold was lowered, but is long enough", time.Minute, 40 * time.Second, false},
		{"the hold was lowered, and has expired", time.Minute, 100 * time.Second, true},
	} {
		t.Run(test.name, func(t *testing.T) {
			withLogger(t, profile.Rule{Hold: test.hold}, func(t *testing.T, f *loggerFixture) {
				f.beginOutage()
				p := f.start(1, use.Options{}, withLastHold(2*time.Minute))
				if err := p.Send([]byte("command")); err != nil {
					t.Fatal(err)
				}
				time.Sleep(test.outage)
				f.endOutage()

				p.wantHungUp(t, test.isHungUp)
				if hasArrived := f.Port(f.path).ToDevice.Len() > 0; hasArrived == test.isHungUp {
					t.Errorf("the command has arrived = %v, want %v", hasArrived, !test.isHungUp)
				}
			})
		})
	}
}

// A busy device is not an outage, so a second program must not keep its commands for the device's hold time.
func TestLastHoldDoesNotApplyToBusyDevice(t *testing.T) {
	for _, busy := range []profile.Busy{profile.BusyRefuse, profile.BusyWait} {
		withLogger(t, profile.Rule{Hold: time.Hour, Busy: busy}, func(t *testing.T, f *loggerFixture) {
			f.open()
			second := f.start(2, use.Options{}, withLastHold(time.Hour))

			time.Sleep(12 * time.Second)
			second.wantHungUp(t, false)
			time.Sleep(5 * time.Second)
			second.wantHungUp(t, true)
		})
	}
}
