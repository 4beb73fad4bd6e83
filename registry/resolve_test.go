package registry_test

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// resolveFixture returns a registry that knows five other nodes: garage and server, which both have a device
// "zwave", two nodes that are both named "shed", and cloud, which is offline.
func resolveFixture(t *testing.T) *registry.Registry {
	me := node(t, 5)
	garage, server, cloud, shed1, shed2 := node(t, 0), node(t, 1), node(t, 2), node(t, 3), node(t, 4)
	deliver(t, publish(t, garage, registry.Device{Name: "zwave"}, registry.Device{Name: "garage-zigbee"}), me, server)
	deliver(t, publish(t, server, registry.Device{Name: "zwave"}, registry.Device{Name: "furnace", State: registry.StateAway},
		registry.Device{Name: "meter", State: registry.StateAway, Detail: "being opened"}), me)
	deliver(t, publish(t, cloud, registry.Device{Name: "modem"}), me)
	deliver(t, publish(t, shed1, registry.Device{Name: "pump"}, registry.Device{Name: "fan"}), me)
	deliver(t, publish(t, shed2, registry.Device{Name: "pump"}), me)
	m := members(2)
	m[ident(4).ID()] = registry.MemberView{Name: "shed", Alive: true}
	delete(m, ident(5).ID())
	me.SetMembers(m)
	publish(t, me, registry.Device{Name: "mine"})
	return me
}

func TestResolve(t *testing.T) {
	r := resolveFixture(t)
	id := func(n int) string { return ident(n).ID().String() }

	for _, row := range []struct {
		query string
		owner int // -1: an error is expected
		is    error
		text  string // expected error message
	}{
		{"zwave", -1, registry.ErrAmbiguous, `device "zwave" is ambiguous: 2 sticks have that name; open one of zwave@garage, zwave@server`},
		{" fan ", 3, nil, ""},
		{"zwave@garage", 0, nil, ""},
		{"zwave@server", 1, nil, ""},
		{"zwave@" + id(1), 1, nil, ""},
		{"zwave@" + strings.ToUpper(id(1)), 1, nil, ""},
		{"zwave@" + ident(1).ID().Short(), 1, nil, ""},
		{"mine", 5, nil, ""},
		{"mine@n5", 5, nil, ""},
		{"fan@shed", 3, nil, ""}, // only one of the two sheds has a fan
		{"pump@" + id(4), 4, nil, ""},
		{"pump@shed", -1, registry.ErrAmbiguous, `device "pump@shed" is ambiguous: 2 sticks have that name; open one of pump@` + min(id(3), id(4)) + `, pump@` + max(id(3), id(4))},
		{"zwav", -1, registry.ErrNotFound, "no device named \"zwav\"; nearest: zwave; see `serialspan devices`"},
		{"ZWAVE", -1, registry.ErrNotFound, "no device named \"ZWAVE\"; nearest: zwave; see `serialspan devices`"},
		{"zigbee", -1, registry.ErrNotFound, "no device named \"zigbee\"; nearest: garage-zigbee; see `serialspan devices`"},
		{"qqqqqqqq", -1, registry.ErrNotFound, "no device named \"qqqqqqqq\"; see `serialspan devices`"},
		{"", -1, registry.ErrNotFound, "no device named \"\"; see `serialspan devices`"},
		{"@", -1, registry.ErrNotFound, "no device named \"@\"; see `serialspan devices`"},
		{"zwave@" + id(1)[:5], -1, registry.ErrNotFound, "no host named \"" + id(1)[:5] + "\"; see `serialspan nodes`"},
		{"zwave@grage", -1, registry.ErrNotFound, "no host named \"grage\"; nearest: garage; see `serialspan nodes`"},
		{"zwav@server", -1, registry.ErrNotFound, "no device named \"zwav@server\"; nearest: zwave@server; see `serialspan devices`"},
		{"zwave@shed", -1, registry.ErrNotFound, "no device named \"zwave@shed\"; nearest: zwave; see `serialspan devices`"},
		{"modem", -1, registry.ErrAway, "device \"modem\" is away: its host cloud (" + ident(2).ID().Short() + ") cannot be reached; switch that host on, or check its agent and network"},
		{"modem@cloud", -1, registry.ErrAway, "device \"modem@cloud\" is away: its host cloud (" + ident(2).ID().Short() + ") cannot be reached; switch that host on, or check its agent and network"},
		{"furnace", -1, registry.ErrAway, "device \"furnace\" is away: it is unplugged from host server (" + ident(1).ID().Short() + "); plug it in there"},
		{"meter", -1, registry.ErrAway, "device \"meter\" is away: its host server (" + ident(1).ID().Short() + ") says: being opened"},
	} {
		got, err := r.Resolve(row.query, nil)
		if row.owner >= 0 {
			name, _, _ := strings.Cut(strings.TrimSpace(row.query), "@")
			if err != nil || got.Owner != ident(row.owner).ID() || got.Device.Name != name {
				t.Errorf("%q: %+v, %v; want the one of node %d", row.query, got, err, row.owner)
			}
			continue
		}

		if !errors.Is(err, row.is) || err.Error() != row.text {
			t.Errorf("%q: error %q,\nwant %q", row.query, err, row.text)
		}
	}
}

func TestResolveErrorFields(t *testing.T) {
	r := resolveFixture(t)

	_, err := r.Resolve("furnace", nil)
	var away *registry.AwayError
	if !errors.As(err, &away) || away.Device.Owner != ident(1).ID() || !away.Device.OwnerAlive {
		t.Errorf("AwayError = %+v, want a device of server, with the owner alive", away)
	}

	_, err = r.Resolve("pump@shed", nil)
	var ambiguous *registry.AmbiguousError
	if !errors.As(err, &ambiguous) {
		t.Fatalf("Resolve(pump@shed) returned %v, want an AmbiguousError", err)
	}
	for _, query := range ambiguous.Candidates {
		if _, err := r.Resolve(query, nil); err != nil {
			t.Errorf("resolve the suggested candidate %q: %v", query, err)
		}
	}

	_, err = r.Resolve("zwave@nowhere", nil)
	var missing *registry.NotFoundError
	if !errors.As(err, &missing) || missing.Node != "nowhere" {
		t.Errorf("NotFoundError = %+v, want the node nowhere", missing)
	}
}

// A member can choose any name, including another member's NodeID. A query by NodeID must still find the real
// owner.
func TestNodeNameDoesNotShadowNodeID(t *testing.T) {
	r := node(t, 5)
	for i := range 2 {
		deliver(t, publish(t, node(t, i), registry.Device{Name: "zwave"}), r)
	}
	r.SetMembers(map[identity.NodeID]registry.MemberView{
		ident(0).ID(): {Name: "garage", Alive: true},
		ident(1).ID(): {Name: ident(0).ID().String(), Alive: true},
	})
	if got, err := r.Resolve("zwave@"+ident(0).ID().String(), nil); err != nil || got.Owner != ident(0).ID() {
		t.Errorf("Resolve by NodeID = %+v, %v; want garage's device", got, err)
	}
}

func TestDevicesAreOrdered(t *testing.T) {
	var got []string
	for _, s := range resolveFixture(t).Devices() {
		mark := ""
		if s.Conflict {
			mark = " conflict"
		}
		got = append(got, s.Device.Name+" "+s.OwnerName+" "+s.Device.State.String()+mark)
	}
	want := []string{
		"fan shed available", "furnace server away", "garage-zigbee garage available", "meter server away", "mine n5 available", "modem cloud away",
		"pump shed available conflict", "pump shed available conflict", "zwave garage available conflict", "zwave server available conflict",
	}
	if !slices.Equal(got, want) {
		t.Errorf("devices\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}

func TestResolveByLabels(t *testing.T) {
	me, garage, cloud := node(t, 5), node(t, 0), node(t, 2) // cloud is offline
	zone := func(name, kind, zone string, state registry.State) registry.Device {
		return registry.Device{Name: name, Kind: kind, Labels: map[string]string{"zone": zone}, State: state}
	}
	deliver(t, publish(t, garage, zone("a", "zwave", "garage", 0), zone("b", "zigbee", "garage", registry.StateInUse),
		zone("c", "zwave", "shed", 0), zone("d", "meter", "shed", registry.StateAway)), me)
	deliver(t, publish(t, cloud, zone("e", "zwave", "garage", 0), zone("f", "modem", "attic", 0)), me)
	m := members(2)
	delete(m, ident(5).ID())
	me.SetMembers(m)

	for _, row := range []struct {
		query, want string
		is          error
		text        string
	}{
		{"zone=shed,kind=zwave", "c", nil, ""},
		{"zone=garage,kind=zwave", "", registry.ErrAmbiguous, "a@garage, e@cloud"}, // cloud may come back online
		{" kind=zigbee , zone=garage ", "b", nil, ""},
		{"kind=zigbee", "b", nil, ""},
		{"zone=garage", "", registry.ErrAmbiguous, `3 sticks have these labels; open one of a@garage, b@garage, e@cloud`},
		{"zone=cellar", "", registry.ErrNotFound, `no device with the labels "zone=cellar"`},
		{"colour=", "", registry.ErrNotFound, `no device with the labels "colour="`},
		{"kind=meter,zone=shed", "", registry.ErrAway, "is unplugged from host"},
		{"kind=modem", "", registry.ErrAway, "its host cloud"},
	} {
		got, err := me.Resolve(row.query, nil)
		if row.is == nil {
			if err != nil || got.Device.Name != row.want {
				t.Errorf("Resolve(%q) = %q, %v; want %q", row.query, got.Device.Name, err, row.want)
			}
		} else if !errors.Is(err, row.is) || !strings.Contains(err.Error(), row.text) {
			t.Errorf("Resolve(%q) returned %v, want %v containing %q", row.query, err, row.is, row.text)
		}
	}
}
