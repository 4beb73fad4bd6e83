package inventory

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/registry"
)

// onBlankHost runs a test on a machine that has lost its names. earlier holds the sticks that had
// garage-serial and garage-serial-2.
func onBlankHost(t *testing.T, title string, earlier []profile.Candidate, test func(m *machine)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{t: t, policy: profile.Policy{Publish: profile.PublishAll}}
			m.start()
			var devices []registry.Device
			for i, c := range earlier {
				devices = append(devices, registry.Device{Name: []string{"garage-serial", "garage-serial-2"}[i], Hardware: c.Hardware})
			}
			m.found.MarkNamesLost(devices)
			test(m)
		})
	})
}

// startWithRecords is like start, but keeps the records.
func (m *machine) startWithRecords() {
	config := m.found.config
	config.Names, config.NameRecords = m.kept, m.found.records.saved(m.found)
	m.found = New(config)
}

func (m *machine) wantWithheld(count int) {
	m.t.Helper()
	if got := m.found.Snapshot().LostNameProblems(); len(got) != count {
		m.t.Errorf("the problems are %v, want %d", got, count)
	}
}

func TestBlankHostRecoversNames(t *testing.T) {
	for title, sticks := range map[string][]profile.Candidate{ // the first name belongs to the stick that sorts last
		"serial numbers":    {adapter("B77Q2M", "1-2"), adapter("A53X7K", "1-1")},
		"no serial numbers": {adapter("", "1-2"), adapter("", "1-1")},
	} {
		onBlankHost(t, title, sticks, func(m *machine) {
			m.has("at once", sticks, "garage-serial 1-2", "garage-serial-2 1-1")
			m.wantWithheld(0)
		})

		onBlankHost(t, title+", one comes after a restart", sticks, func(m *machine) {
			m.has("none", nil)
			m.startWithRecords()
			m.has("the second", sticks[1:], "garage-serial-2 1-1")
			m.has("both", sticks, "garage-serial 1-2", "garage-serial-2 1-1")
		})
	}

	onBlankHost(t, "the only stick has moved", list(adapter("", "1-1")), func(m *machine) {
		m.has("another one may appear", list(adapter("", "1-4")))
		time.Sleep(m.again)
		m.has("none has", list(adapter("", "1-4")), "garage-serial 1-4")
	})
}

func TestBlankHostWithholdsSticks(t *testing.T) {
	one, two := adapter("", "1-1"), adapter("", "1-2")
	for title, test := range map[string]struct{ earlier, now []profile.Candidate }{
		"no member remembers them":       {nil, list(one, two)},
		"they are in different ports":    {list(adapter("", "1-3"), adapter("", "1-4")), list(one, two)},
		"their ports differ only by bus": {list(one, adapter("", "2-1")), list(one, adapter("", "2-1"))},
	} {
		onBlankHost(t, title, test.earlier, func(m *machine) {
			m.has("at the start", test.now)
			m.startWithRecords()
			time.Sleep(time.Minute)
			m.has("after a restart", test.now)
			m.wantWithheld(2)
			if m.again != 0 {
				m.t.Errorf("the next check is due in %v, want none", m.again)
			}

			m.policy.Choices = []profile.Choice{{Match: profile.MatchOf(test.now[1], true), Name: "garage-serial"}}
			m.has("one is named", test.now, "garage-serial "+test.now[1].Hardware.Port, "garage-serial-2 1-1")
			m.wantWithheld(0)
		})
	}

	onBlankHost(t, "the second one appears late", nil, func(m *machine) {
		m.has("the first", list(one))
		m.has("both", list(one, two))
		m.wantWithheld(2)
	})

	onBlankHost(t, "not if it is the only one", nil, func(m *machine) {
		m.has("at the start", list(one))
		time.Sleep(m.again)
		m.has("settled", list(one), "garage-serial 1-1")
		m.has("a new one", list(one, two), "garage-serial 1-1", "garage-serial-2 1-2")
	})

	onBlankHost(t, "not if rules name them", nil, func(m *machine) {
		m.policy.Rules = []profile.Rule{{Match: profile.Match{Port: "1-1"}, Name: "lock"}, {Match: profile.Match{Port: "1-2"}, Name: "door"}}
		m.has("at once", list(one, two), "door 1-2", "lock 1-1")
	})
}
