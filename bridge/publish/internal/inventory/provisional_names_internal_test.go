package inventory

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

func TestProvisionalNames(t *testing.T) {
	one, two := adapter("", "1-1"), adapter("", "1-2")
	was := func(name string, c profile.Candidate) registry.Device {
		return registry.Device{Name: name, Hardware: c.Hardware}
	}

	for title, test := range map[string]struct {
		choices []profile.Choice
		earlier []registry.Device
		want    []string
	}{
		"swapped names": {
			earlier: []registry.Device{was("garage-serial", two), was("garage-serial-2", one)},
			want:    []string{"garage-serial 1-2", "garage-serial-2 1-1"},
		},
		"a name from a lost command": {
			earlier: []registry.Device{was("door", two)},
			want:    []string{"door 1-2", "garage-serial 1-1"},
		},
		"sticks that could be confused": {
			earlier: []registry.Device{was("garage-serial", adapter("", "1-3")), was("garage-serial-2", adapter("", "1-4"))},
		},
		"no earlier devices": {want: []string{"garage-serial 1-1", "garage-serial-2 1-2"}},
		"unrelated earlier devices": {
			earlier: []registry.Device{was("door", adapter("A53X7K", "1-3"))},
			want:    []string{"garage-serial 1-1", "garage-serial-2 1-2"},
		},
		"a name from a new command": {
			choices: []profile.Choice{{Match: profile.MatchOf(two, true), Name: "gate"}},
			earlier: []registry.Device{was("door", two)},
			want:    []string{"garage-serial 1-1", "gate 1-2"},
		},
	} {
		t.Run(title, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
				m.start()
				m.found.UseProvisionalNames()
				time.Sleep(settleTime)
				m.has("the first stick", list(one), "garage-serial 1-1")
				m.has("the second stick", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")

				m.startWithRecords()
				if !m.found.records.lost.IsProvisional {
					t.Error("after a restart the names are final, want provisional")
				}

				m.policy.Choices = test.choices
				m.found.CorrectNames(test.earlier)
				m.has("corrected", list(one, two), test.want...)
				if m.found.records.saved(m.found).Lost.IsProvisional {
					t.Error("after the correction the names are provisional, want final")
				}
			})
		})
	}
}
