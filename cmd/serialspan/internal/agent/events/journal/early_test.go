package journal_test

import (
	"slices"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/registry"
)

// The journal's first update runs before the agent knows any members or devices. Each case makes a change in the
// following seconds, and checks which events it produces.
func TestEarlyEvents(t *testing.T) {
	own, others := device("server", 0, "meter"), device("garage", 1, "zwave")
	others.Device.Hardware.Serial = "B77QRS"
	failed := func(d registry.Status, state registry.State) []registry.Status {
		d.Device.State, d.Device.Detail = state, "permission denied"
		return []registry.Status{d}
	}
	addStopped := func(h *fixture, heard *client.Seconds) {
		n := h.node("garage", 1)
		n.State, n.Heard = client.NodeLeft, heard
		h.view.Nodes = append(h.view.Nodes, n)
	}

	for _, test := range []struct {
		name   string
		change func(h *fixture)
		want   []string
	}{
		{"the first devices", func(h *fixture) { h.view.Devices = []registry.Status{own, others} }, nil},
		{"a stick is missing from the start", func(h *fixture) { h.view.Devices = failed(own, registry.StateAway) }, nil},
		{"a stick is unplugged", func(h *fixture) {
			h.view.Devices, h.view.LastUsable = failed(own, registry.StateAway), []registry.Status{own}
		}, []string{"unplugged: meter was unplugged from server; plug it back in, or into another host"}},
		{"a member's stick fails", func(h *fixture) {
			h.view.Devices, h.view.LastUsable = failed(others, registry.StateFault), []registry.Status{others}
		}, []string{"fault: zwave on garage cannot be used: permission denied"}},
		{"a gateway is left to another host", func(h *fixture) {
			gateway := own
			gateway.Standby = &registry.Standby{Name: "meter"}
			h.view.Devices, h.view.LastUsable = failed(gateway, registry.StateAway), []registry.Status{gateway}
		}, nil},
		{"this host publishes a device", func(h *fixture) {
			h.look(time.Second)
			h.view.Devices = []registry.Status{own}
		}, []string{"published: server has a new device, meter"}},
		{"this host withdraws a device", func(h *fixture) {
			h.view.Devices = []registry.Status{own}
			h.look(time.Second)
			h.view.Devices = nil
		}, []string{"withdrawn: server no longer publishes meter"}},
		{"a member's devices arrive late", func(h *fixture) {
			h.view.Nodes = append(h.view.Nodes, h.node("garage", 1))
			h.look(time.Second)
			h.view.Devices = []registry.Status{others}
		}, nil},
		{"a member stops", func(h *fixture) { addStopped(h, new(client.Seconds)) },
			[]string{"stopped: the agent on garage was stopped; check that it is on and connected to the network"}},
		{"a member had stopped before the start", func(h *fixture) { addStopped(h, nil) }, nil},
		{"a stopped member begins to send again", func(h *fixture) {
			addStopped(h, nil)
			h.look(time.Second)
			h.view.Nodes[0].Heard = new(client.Seconds)
		}, nil},
	} {
		h := &fixture{now: time.Now(), view: journal.View{Starting: true}}
		h.j = journal.New(journal.Host{Name: "server"}, h.now)
		h.j.Start()
		h.look(0)
		h.view.Starting = false

		test.change(h)
		if have := h.look(time.Second); !slices.Equal(have, test.want) {
			t.Errorf("%s: wrong events:\ngot  %q\nwant %q", test.name, have, test.want)
		}
		if again := h.look(time.Second); len(again) > 0 {
			t.Errorf("%s: the next update produced %q, want no event", test.name, again)
		}
	}
}
