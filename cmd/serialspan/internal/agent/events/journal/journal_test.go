package journal_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// fixture is the journal of the host server, with a simulated cluster. The other hosts are attic and garage, which
// has a stick.
type fixture struct {
	view journal.View
	now  time.Time
	j    *journal.Journal
}

func newFixture() *fixture {
	h := &fixture{now: time.Now()}
	h.j = journal.New(journal.Host{Name: "server"}, h.now)
	h.j.Start()
	h.view = journal.View{
		Nodes:   []client.Node{{Name: "server", Self: true, State: client.NodeAlive}, h.node("garage", 1), h.node("attic", 2)},
		Devices: []registry.Status{device("garage", 1, "zwave")},
		Traffic: map[string]client.Traffic{"meter": {}},
	}
	h.look(0)
	h.look(2 * time.Minute)
	return h
}

func (h *fixture) node(name string, id byte) client.Node {
	return client.Node{Name: name, ID: identity.NodeID{id}, State: client.NodeAlive, Path: "direct"}
}

func device(node string, owner byte, name string) registry.Status {
	return registry.Status{
		Owner: identity.NodeID{owner}, OwnerName: node, OwnerAlive: true,
		Device: registry.Device{Name: name, Hardware: registry.Hardware{VID: "0658", PID: "0200", Serial: "A53X7K", Port: "1-1"}},
	}
}

// look advances the clock, updates the journal and returns the new events.
func (h *fixture) look(passes time.Duration) (texts []string) {
	h.now = h.now.Add(passes)
	for _, e := range h.j.Update(h.view, h.now) {
		texts = append(texts, string(e.Kind)+": "+e.Text)
	}
	return texts
}

func TestEvents(t *testing.T) {
	for _, test := range []struct {
		name   string
		change func(h *fixture)
		want   []string
	}{
		{"nothing", func(*fixture) {}, nil},
		{"a node vanishes with its stick", func(h *fixture) {
			h.view.Nodes[1].State = client.NodeDead
			h.view.Devices[0].OwnerAlive, h.view.Devices[0].Device.State = false, registry.StateAway
		}, []string{"lost: garage stopped responding, so zwave cannot be used; check that it is on and connected to the network"}},
		{"a stick falls silent", func(h *fixture) { h.view.Devices[0].Device.Silent = "it has not responded to several writes" },
			[]string{"silent: zwave on garage is silent: it has not responded to several writes; check its power and cable, or try: serialspan replug zwave"}},
		{"a stick sends again", func(h *fixture) {
			h.view.Devices[0].Device.Silent = "it has not responded to several writes"
			h.look(time.Second)
			h.view.Devices[0].Device.Silent = ""
		}, []string{"back: zwave on garage is no longer silent"}},
		{"a node says goodbye", func(h *fixture) { h.view.Nodes[2].State = client.NodeLeft },
			[]string{"stopped: the agent on attic was stopped; check that it is on and connected to the network"}},
		{"a node is removed", func(h *fixture) { h.view.Nodes[2].State, h.view.Nodes[2].RemovedBy = client.NodeRemoved, "server" },
			[]string{"removed: attic was removed from the cluster by server"}},
		{"a node comes", func(h *fixture) { h.view.Nodes = append(h.view.Nodes, h.node("shed", 3)) }, []string{"joined: shed is online"}},
		{"many nodes come", func(h *fixture) {
			for i := range byte(9) {
				h.view.Nodes = append(h.view.Nodes, h.node(fmt.Sprint("n", i), 10+i))
			}
		}, []string{"joined: 9 hosts are online: n0, n1, n2, n3 and 5 more"}},
		{"unplugged", func(h *fixture) { h.view.Devices[0].Device.State = registry.StateAway },
			[]string{"unplugged: zwave was unplugged from garage; plug it back in, or into another host"}},
		{"a gateway is away", func(h *fixture) {
			d := &h.view.Devices[0].Device
			d.State, d.Detail, d.Hardware.Path = registry.StateAway, "the gateway refused the connection", "tcp://192.0.2.1:4196"
		}, []string{"unplugged: zwave on garage has lost its gateway: the gateway refused the connection; check the gateway's power and network"}},
		{"moved", func(h *fixture) {
			h.view.Devices[0].Device.State = registry.StateAway
			h.view.Devices = append(h.view.Devices, device("attic", 2, "zwave"))
		}, []string{"unplugged: zwave was unplugged from garage; plug it back in, or into another host", "moved: zwave was moved from garage to attic"}},
		{"a fault", func(h *fixture) {
			h.view.Devices[0].Device.State, h.view.Devices[0].Device.Detail = registry.StateFault, "permission denied"
		}, []string{"fault: zwave on garage cannot be used: permission denied"}},
		{"the old fault of a stick that is back", func(h *fixture) {
			for _, state := range []registry.State{registry.StateAway, registry.StateFault} {
				h.view.Devices[0].Device.State = state
				h.look(time.Second)
			}
			h.view.Devices[0].Device.State = registry.StateAvailable
		}, []string{"back: zwave was plugged back into garage"}},
		{"a new stick", func(h *fixture) {
			d := device("attic", 2, "meter2")
			d.Device.Hardware.Serial = "B77"
			h.view.Devices = append(h.view.Devices, d)
		}, []string{"published: attic has a new device, meter2"}},
		{"renamed", func(h *fixture) { h.view.Devices[0].Device.Name = "lock" }, []string{renamed("zwave", "lock")}},
		{"renamed, and gossip brings the new name first", func(h *fixture) {
			h.view.Devices = append(h.view.Devices, device("garage", 1, "lock"))
			if early := h.look(time.Second); early != nil {
				t.Errorf("got the events %q while the stick has both names, want none", early)
			}
			h.view.Devices = h.view.Devices[1:]
		}, []string{renamed("zwave", "lock")}},
		{"renamed, and gossip withdraws the old name first", func(h *fixture) {
			h.view.Devices = nil
			h.look(time.Second)
			h.view.Devices = []registry.Status{device("garage", 1, "lock")}
		}, []string{renamed("zwave", "lock"), "published: garage has a new device, lock"}},
		{"another stick under another name", func(h *fixture) {
			h.view.Devices[0].Device.Name, h.view.Devices[0].Device.Hardware.Serial = "lock", "C99XYZ"
		}, []string{"published: garage has a new device, lock", "withdrawn: garage no longer publishes zwave"}},
		{"withdrawn", func(h *fixture) { h.view.Devices = nil }, []string{"withdrawn: garage no longer publishes zwave"}},
		{"one name for two", func(h *fixture) {
			other := device("attic", 2, "zwave")
			other.Device.Hardware.Serial = "C99XYZ"
			h.view.Devices = append(h.view.Devices, other)
			h.view.Devices[0].Conflict, h.view.Devices[1].Conflict = true, true
		}, []string{"published: attic has a new device, zwave",
			"conflict: 2 devices have the name zwave, on garage and attic; rename one on its host: serialspan publish zwave --name OTHER"}},
	} {
		h := newFixture()
		test.change(h)

		if have := h.look(time.Second); !slices.Equal(have, test.want) {
			t.Errorf("%s: wrong events:\ngot  %s\nwant %s", test.name, strings.Join(have, "\n     "), strings.Join(test.want, "\n     "))
		}
		if again := h.look(10 * time.Second); len(again) > 0 {
			t.Errorf("%s: the next update produced %q, want no event", test.name, again)
		}
	}
}

func renamed(from, to string) string {
	return "renamed: " + from + " on garage was renamed to " + to + "; programs and attachments need the new name"
}

// When two sticks swap names, each keeps its own events. A stick with one of those names on a different host is
// unaffected.
func TestSwappedNames(t *testing.T) {
	h := newFixture()
	h.view.Devices = append(h.view.Devices, device("garage", 1, "lock"), device("attic", 2, "lock"))
	h.view.Devices[1].Device.Hardware.Serial, h.view.Devices[2].Device.Hardware.Serial = "B77QRS", "C99XYZ"
	h.look(time.Second)
	for _, d := range h.view.Devices {
		h.j.AddIncident(journal.Incident{Incident: use.Incident{Kind: "gap", Device: d.Device.Name, Text: d.Device.Hardware.Serial}, Node: d.OwnerName}, h.now)
	}

	h.view.Devices[0].Device.Name, h.view.Devices[1].Device.Name = "lock", "zwave"
	want := []string{
		"renamed: lock on garage was renamed to zwave",
		"renamed: zwave on garage was renamed to lock",
		"replaced: lock on garage now leads to a different adapter: A53X7K (0658:0200) replaced B77QRS (0658:0200)",
		"replaced: zwave on garage now leads to a different adapter: B77QRS (0658:0200) replaced A53X7K (0658:0200)",
	}
	if have := h.look(time.Second); !slices.Equal(have, want) {
		t.Errorf("the events of a swap are %q, want %q", have, want)
	}

	for _, d := range h.view.Devices {
		all := h.j.Timeline(journal.Subject{Device: d.Device.Name, Node: d.OwnerName, IsShared: true}, h.now)
		gaps := slices.DeleteFunc(all, func(e client.Event) bool { return e.Kind != client.EventGap })
		if len(gaps) != 1 || !strings.HasSuffix(gaps[0].Text, d.Device.Hardware.Serial) {
			t.Errorf("%s on %s has the gaps %+v, want only its own", d.Device.Name, d.OwnerName, gaps)
		}
	}
}

func TestTaken(t *testing.T) {
	h := newFixture()
	h.view.Devices[0].Device.User, h.view.Devices[0].UserName = identity.NodeID{2}, "attic"
	if have := h.look(time.Second); have != nil {
		t.Errorf("opening a free device produced %q, want no event", have)
	}
	h.view.Devices[0].Device.User, h.view.Devices[0].UserName = identity.NodeID{9}, "server"
	if have := h.look(time.Second); !slices.Equal(have, []string{"taken: server took zwave from attic"}) {
		t.Errorf("a change of user produced %q, want one taken event", have)
	}
	h.view.Devices[0].Device.State = registry.StateAway
	h.look(time.Second)
	h.view.Devices[0].Device.State = registry.StateInUse
	if have := h.look(time.Second); !slices.Equal(have, []string{"back: zwave was plugged back into garage"}) {
		t.Errorf("plugging the stick back in produced %q, want one back event", have)
	}
}

// A path change is recorded only after the new path has been stable for a while.
func TestPath(t *testing.T) {
	h := newFixture()
	for _, step := range []struct {
		path   string
		passes time.Duration
		want   []string
	}{
		{"via cloud", time.Second, nil},
		{"direct", time.Second, nil},
		{"via cloud", time.Second, nil},
		{"via cloud", 10 * time.Second, []string{"path: garage is now reached through cloud"}},
		{"", time.Minute, nil},
		{"via cloud", time.Minute, nil},
		{"kubespan", 0, nil},
		{"kubespan", 10 * time.Second, []string{"path: garage is now reached through KubeSpan"}},
	} {
		h.view.Nodes[1].Path = step.path
		if have := h.look(step.passes); !slices.Equal(have, step.want) {
			t.Errorf("path %q after %v: got the events %q, want %q", step.path, step.passes, have, step.want)
		}
	}
}

// Repeated events are merged and counted. A flood of events about other hosts does not evict the events of local
// devices.
func TestKept(t *testing.T) {
	h := newFixture()
	for range 3 {
		h.view.Nodes[1].State = client.NodeDead
		h.look(time.Second)
		h.view.Nodes[1].State = client.NodeAlive
		h.look(time.Second)
	}

	all := h.j.Events(0, h.now.Add(time.Hour))
	if last := all[len(all)-1]; last.Text != "garage is online again" || last.Times != 3 || time.Duration(last.Ago) != time.Hour {
		t.Errorf("the last event is %+v, want garage online again, 3 times, an hour ago", last)
	}
	if after := h.j.Events(all[len(all)-2].Number, h.now); len(after) != 1 {
		t.Errorf("got %d events after the second to last, want 1", len(after))
	}

	h.j.AddIncident(journal.Incident{Incident: use.Incident{Kind: "gap", Device: "meter", Text: "bytes were lost"}, Node: "server"}, h.now)
	for i := range 2000 {
		h.view.Nodes[2].Name = fmt.Sprint("x", i)
		h.view.Nodes[2].State = map[bool]client.NodeState{true: client.NodeDead, false: client.NodeAlive}[i%2 == 0]
		h.look(time.Second)
	}

	if n := len(h.j.Events(0, h.now)); n != 500 {
		t.Errorf("the journal holds %d events, want 500", n)
	}
	if own := h.j.Own("meter", h.now); len(own) != 1 || own[0].Kind != client.EventGap {
		t.Errorf("the local device has the events %+v, want its gap", own)
	}
}

// A missing path makes the time of a device's event inexact only if the path was in use. The period is stored.
func TestTimeAfterMissingPath(t *testing.T) {
	for _, test := range []struct{ heard, want time.Duration }{{5 * time.Second, 15 * time.Second}, {10 * time.Minute, 0}} {
		h := newFixture()
		h.view.Nodes[1].Path = ""
		h.view.Nodes[1].Heard = new(client.Seconds(test.heard))
		h.look(time.Second)
		h.view.Devices[0].Device.State = registry.StateAway
		h.look(10 * time.Second)

		restored := journal.New(journal.Host{Name: "server"}, h.now)
		for _, record := range h.j.AllRecords(h.now) {
			if err := restored.Restore(record); err != nil {
				t.Fatal(err)
			}
		}
		for _, j := range []*journal.Journal{h.j, restored} {
			events := j.Events(0, h.now)
			if e := events[len(events)-1]; e.Kind != client.EventUnplugged || time.Duration(e.Within) != test.want {
				t.Errorf("after a silence of %v, the last event is %+v, want an unplug within %v", test.heard, e, test.want)
			}
		}
	}
}
