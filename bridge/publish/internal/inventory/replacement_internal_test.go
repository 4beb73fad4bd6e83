package inventory

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// onMeterHost runs a test on a machine with one rule for all FTDI adapters.
func onMeterHost(t *testing.T, title, name string, test func(m *machine)) {
	t.Run(title, func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			m := &machine{t: t, policy: profile.Policy{Rules: []profile.Rule{{Match: profile.Match{VID: "0403"}, Name: name}}}}
			m.start()
			test(m)
		})
	})
}

func TestTemplateNamePassesToReplacement(t *testing.T) {
	const template = "{{.Node}}-meter"
	old, fresh := adapter("A53X7K", "1-1"), adapter("B77Q2M", "1-1")

	onMeterHost(t, "while running, and back", template, func(m *machine) {
		m.has("the old one", list(old), "garage-meter 1-1")
		m.has("the new one", list(fresh), "garage-meter 1-1")
		m.has("the old one again", list(old), "garage-meter 1-1")
	})

	onMeterHost(t, "the old adapter is reused while its replacement is out", template, func(m *machine) {
		reused := adapter(old.Hardware.Serial, "1-2")
		m.has("the old one", list(old), "garage-meter 1-1")
		m.has("the new one", list(fresh), "garage-meter 1-1")
		m.has("the old one on another meter", list(reused), "garage-meter away", "garage-meter-2 1-2")
		m.has("both", list(fresh, reused), "garage-meter 1-1", "garage-meter-2 1-2")
		m.has("neither", nil, "garage-meter away", "garage-meter-2 away")
		m.has("the old one in its first port", list(old), "garage-meter away", "garage-meter-2 1-1")
	})

	onMeterHost(t, "while switched off", template, func(m *machine) {
		m.has("the old one", list(old), "garage-meter 1-1")
		m.start()
		m.has("the old one may still appear", list(fresh), "garage-meter away")
		time.Sleep(m.again)
		m.has("the new one", list(fresh), "garage-meter 1-1")
		m.start()
		m.has("after a restart", list(fresh), "garage-meter 1-1")
	})

	onMeterHost(t, "an adapter with two ttys", template, func(m *machine) {
		both := func(c profile.Candidate) []profile.Candidate {
			second := c
			second.Path += "b"
			c.Hardware.Interface, second.Hardware.Interface = "00", "01"
			return list(c, second)
		}
		m.has("the old one", both(old), "garage-meter 1-1", "garage-meter-2 1-1")
		m.has("the second tty is first", both(fresh)[1:], "garage-meter away", "garage-meter-2 1-1")
		m.has("the new one", both(fresh), "garage-meter 1-1", "garage-meter-2 1-1")
	})

	onMeterHost(t, "with the restrictions of an earlier rule", template, func(m *machine) {
		server := identity.NodeID{1}
		strict := profile.Rule{Match: profile.Match{Serial: old.Hardware.Serial}, Name: template, Allow: []identity.NodeID{server}}
		m.policy.Rules = []profile.Rule{strict, m.policy.Rules[0]}
		m.has("the old one", list(old), "garage-meter 1-1")
		m.policy.Rules = []profile.Rule{m.policy.Rules[1], strict}
		m.has("the open rule is first", list(old), "garage-meter 1-1")
		wanted, _ := rescan(m.found, list(fresh))
		if w := wanted["garage-meter"]; !w.Present || !w.Rule.Allows(server) || w.Rule.Allows(identity.NodeID{2}) {
			m.t.Errorf("the new one is present: %v, and allows %v; want only the server", w.Present, w.Rule.Allow)
		}
	})
}

func TestTemplateNameStays(t *testing.T) {
	const template = "{{.Node}}-meter"
	old, fresh, cable := adapter("A53X7K", "1-1"), adapter("B77Q2M", "1-1"), adapter("B77Q2M", "1-2")

	onMeterHost(t, "a template with the kind", "{{.Node}}-{{ .Kind }}", func(m *machine) {
		m.has("the old one", list(old), "garage-serial 1-1")
		m.has("the new one", list(fresh), "garage-serial away", "garage-serial-2 1-1")
	})

	onMeterHost(t, "a different USB port", template, func(m *machine) {
		m.has("the old one", list(old), "garage-meter 1-1")
		m.has("a cable", list(cable), "garage-meter away", "garage-meter-2 1-2")
		m.has("it is not new in the meter's port", list(fresh), "garage-meter away", "garage-meter-2 1-1")
	})

	onMeterHost(t, "a different model", template, func(m *machine) {
		other := fresh
		other.Hardware.PID = "6015"
		m.has("the old one", list(old), "garage-meter 1-1")
		m.has("the new one", list(other), "garage-meter away", "garage-meter-2 1-1")
	})

	onMeterHost(t, "a stick that was here unpublished", template, func(m *machine) {
		m.policy.Rules[0].Match.Port = "1-1"
		m.has("both", list(old, cable), "garage-meter 1-1")
		m.has("the cable is in the meter's port", list(fresh), "garage-meter away", "garage-meter-2 1-1")
	})

	onMeterHost(t, "a second adapter", template, func(m *machine) {
		second := adapter("C19D4F", "1-2")
		m.has("both", list(old, second), "garage-meter 1-1", "garage-meter-2 1-2")
		m.has("the new one", list(fresh), "garage-meter away", "garage-meter-2 away", "garage-meter-3 1-1")
	})

	onMeterHost(t, "a stick that brings a name", template, func(m *machine) {
		m.has("the old one", list(old), "garage-meter 1-1")
		m.found.UpdateOthers([]registry.Status{elsewhere("barn-meter", fresh.Hardware, false)})
		m.has("the new one", list(fresh), "barn-meter 1-1", "garage-meter away")
	})

	onMeterHost(t, "the old one appears late", template, func(m *machine) {
		m.has("the old one", list(old), "garage-meter 1-1")
		m.start()
		m.has("the new one", list(fresh), "garage-meter away")
		m.has("both", list(fresh, adapter("A53X7K", "1-3")), "garage-meter 1-3", "garage-meter-2 1-1")
	})
}
