package registry_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// TestNames checks how a device name resolves as sticks move and hosts fail. In each row, "again" is the result on
// a host that has opened the stick before, and "first" on a host that has not.
func TestNames(t *testing.T) {
	stick := func(serial, port string, state registry.State) registry.Device {
		return registry.Device{Name: "zwave", State: state, Hardware: registry.Hardware{VID: "10c4", PID: "ea60", Serial: serial, Interface: "00", Port: port}}
	}
	const here, busy, away = registry.StateAvailable, registry.StateInUse, registry.StateAway
	garage, shed := 0, 3
	known := registry.Opened{Owner: ident(garage).ID(), Name: "zwave", Hardware: stick("A53X7K", "1-1", here).Hardware}
	plain := registry.Opened{Owner: ident(garage).ID(), Name: "zwave", Hardware: stick("", "1-1", here).Hardware}
	type devices map[int]registry.Device // by owner; a zero Device means that the owner publishes nothing

	for _, row := range []struct {
		what          string
		opened        registry.Opened
		has           devices
		dead          []int // owners that are not alive according to gossip
		again, first  string
		againAtNodeID string // the result for name@NODEID of garage
	}{
		{"as it was", known, devices{garage: stick("A53X7K", "1-1", here)}, nil, "garage", "garage", "garage"},
		{"in another port", known, devices{garage: stick("A53X7K", "1-4", busy)}, nil, "garage", "garage", "garage"},
		{"unplugged", known, devices{garage: stick("A53X7K", "1-1", away)}, nil, "away", "away", "away"},
		{"its node is said to be dead", known, devices{garage: stick("A53X7K", "1-1", here)}, []int{garage}, "garage", "garage", "garage"},
		{"the node gave the name to another stick", known, devices{garage: stick("ZZ9999", "1-1", here)}, nil, "garage", "garage", "garage"},
		{"moved", known, devices{garage: stick("A53X7K", "1-1", away), shed: stick("A53X7K", "1-2", here)}, nil, "shed", "shed", "away"},
		{"moved, and its old node forgot it", known, devices{garage: {}, shed: stick("A53X7K", "1-2", here)}, nil, "shed", "shed", "none"},
		{"moved, or its node wasn't heard yet", known, devices{shed: stick("A53X7K", "1-2", here)}, nil, "garage, shed", "shed", "none"},
		{"moved while its old node is dead", known, devices{garage: stick("A53X7K", "1-1", here), shed: stick("A53X7K", "1-2", here)}, []int{garage}, "garage, shed", "shed", "garage"},
		{"moved while its old node is dead, and has no serial number", plain, devices{garage: stick("", "1-1", here), shed: stick("", "1-1", here)}, []int{garage}, "garage", "ambiguous", "garage"},
		{"its node was installed anew", known, devices{garage: stick("A53X7K", "1-1", here), shed: stick("A53X7K", "1-1", here)}, []int{garage}, "garage, shed", "shed", "garage"},
		{"the same with no serial number, the old node removed", plain, devices{shed: stick("", "1-1", here)}, nil, "changed", "shed", "none"},
		{"a serial number that every stick has", registry.Opened{Owner: known.Owner, Name: "zwave", Hardware: stick("0001", "1-1", here).Hardware},
			devices{garage: stick("0001", "1-1", away), shed: stick("0001", "1-1", here)}, nil, "away", "ambiguous", "away"},
		{"the name elsewhere too", known, devices{garage: stick("A53X7K", "1-1", here), shed: stick("ZZ9999", "1-1", here)}, nil, "garage", "ambiguous", "garage"},
		{"the name elsewhere too, ours unplugged", known, devices{garage: stick("A53X7K", "1-1", away), shed: stick("ZZ9999", "1-1", here)}, nil, "away", "ambiguous", "away"},
		{"the name elsewhere too, our node dead", known, devices{garage: stick("A53X7K", "1-1", here), shed: stick("ZZ9999", "1-1", here)}, []int{garage}, "garage", "ambiguous", "garage"},
		{"both are new", known, devices{shed: stick("ZZ9999", "1-1", here)}, nil, "changed", "shed", "none"},
		{"the serial number copied", known, devices{garage: stick("A53X7K", "1-1", busy), shed: stick("A53X7K", "1-1", here)}, nil, "garage, shed", "ambiguous", "garage"},
		{"nobody has it", known, devices{}, nil, "none", "none", "none"},
	} {
		t.Run(row.what, func(t *testing.T) {
			r := node(t, 5)
			for owner, device := range row.has {
				var all []registry.Device
				if device.Name != "" {
					all = append(all, device)
				}
				deliver(t, publish(t, node(t, owner), all...), r)
			}
			r.SetMembers(members(row.dead...))

			for _, open := range []struct {
				query  string
				opened *registry.Opened
				want   string
			}{
				{"zwave", &row.opened, row.again}, {"zwave", nil, row.first},
				{"zwave@" + ident(garage).ID().String(), &registry.Opened{Owner: ident(shed).ID()}, row.againAtNodeID},
			} {
				places, err := r.Find(open.query, open.opened)
				if have := foundText(places, err); have != open.want {
					t.Errorf("%s, opened before: %v: %s, want %s (%v)", open.query, open.opened != nil, have, open.want, err)
				}
			}
		})
	}
}

func foundText(places []registry.Status, err error) string {
	for text, is := range map[string]error{
		"away": registry.ErrAway, "ambiguous": registry.ErrAmbiguous, "changed": registry.ErrChanged, "none": registry.ErrNotFound,
	} {
		if errors.Is(err, is) {
			return text
		}
	}
	var owners []string
	for _, place := range places {
		owners = append(owners, place.OwnerName)
	}
	return strings.Join(owners, ", ")
}

// The errors for an ambiguous name and for a changed stick must tell the user what to do next.
func TestFindSaysWhatToDo(t *testing.T) {
	r := node(t, 5)
	for _, owner := range []int{0, 3} {
		deliver(t, publish(t, node(t, owner), registry.Device{Name: "zwave"}), r)
	}
	for _, row := range []struct {
		opened *registry.Opened
		want   string
	}{
		{nil, `device "zwave" is ambiguous: 2 sticks have that name; open one of zwave@garage, zwave@shed`},
		{&registry.Opened{Owner: ident(1).ID()}, fmt.Sprintf("device \"zwave\": this host last opened it on host server (%s), but now other sticks have the name: "+
			"zwave@garage, zwave@shed; run `serialspan accept` with the right one", ident(1).ID().Short())},
	} {
		if _, err := r.Find("zwave", row.opened); err == nil || err.Error() != row.want {
			t.Errorf("error %q,\nwant %q", err, row.want)
		}
	}
}

// When a stick is unplugged and its host has another of the same model, the error must explain how to give the
// name to the new one.
func TestAwayErrorSuggestsReplacement(t *testing.T) {
	r := node(t, 5)
	stick := registry.Hardware{VID: "10c4", PID: "ea60", Serial: "A53X7K"}
	fresh := stick
	fresh.Serial = "B77Q2M"
	deliver(t, publish(t, node(t, 0), registry.Device{Name: "zwave", State: registry.StateAway, Hardware: stick},
		registry.Device{Name: "zwave-2", Hardware: fresh, IsSpare: true}, registry.Device{Name: "gps", Hardware: registry.Hardware{VID: "1546"}}), r)
	_, err := r.Find("zwave", nil)
	if err == nil || !strings.HasSuffix(err.Error(), `, or if "zwave-2" there replaces it, run on that host: serialspan publish zwave-2 --name zwave`) {
		t.Errorf("Find returned %v, want an error that suggests renaming zwave-2", err)
	}
}

// A host has opened a stick by its labels, and other devices of the same owner have the same labels. The host must
// keep using that stick, or a replacement with the same name, and never switch to one of the others.
func TestLabelQueryKeepsOpenedStick(t *testing.T) {
	device := func(name, serial, port string) registry.Device {
		return registry.Device{Name: name, Kind: "meter", Hardware: registry.Hardware{VID: "0403", PID: "6001", Serial: serial, Port: port}}
	}
	plain := registry.Opened{Owner: ident(0).ID(), Name: "b", Hardware: device("b", "", "1-2").Hardware}
	serial := registry.Opened{Owner: ident(0).ID(), Name: "b", Hardware: device("b", "A53X7K", "1-2").Hardware}

	for _, row := range []struct {
		what   string
		opened *registry.Opened
		has    []registry.Device
		want   string
	}{
		{"first open", nil, []registry.Device{device("a", "", "1-1"), device("b", "", "1-2")}, "ambiguous"},
		{"known as b", &plain, []registry.Device{device("a", "", "1-1"), device("b", "", "1-2")}, "b"},
		{"in another port", &serial, []registry.Device{device("a", "B77Q2M", "1-2"), device("b", "A53X7K", "1-3")}, "b"},
		{"replaced", &serial, []registry.Device{device("a", "B77Q2M", "1-1"), device("b", "C11111X", "1-2")}, "b"},
		{"gone", &serial, []registry.Device{device("a", "B77Q2M", "1-1")}, "changed"},
	} {
		r := node(t, 5)
		deliver(t, publish(t, node(t, 0), row.has...), r)
		r.SetMembers(members())

		places, err := r.Find("kind=meter", row.opened)
		have := foundText(places, err)
		if err == nil {
			have = places[0].Device.Name
		}
		if have != row.want {
			t.Errorf("%s: Find gave %s (error %v), want %s", row.what, have, err, row.want)
		}
	}
}

// If one member's name equals another's short NodeID, a query that uses it is ambiguous.
func TestNodeNamedLikeAnID(t *testing.T) {
	r := node(t, 5)
	for _, owner := range []int{0, 3} {
		deliver(t, publish(t, node(t, owner), registry.Device{Name: "lock"}), r)
	}
	all := members()
	all[ident(3).ID()] = registry.MemberView{Name: ident(0).ID().Short(), Alive: true}
	r.SetMembers(all)
	if places, err := r.Find("lock@"+ident(0).ID().Short(), nil); !errors.Is(err, registry.ErrAmbiguous) {
		t.Errorf("Find = %+v, %v; want ErrAmbiguous", places, err)
	}
}

// A previously opened stick, or its host, is renamed so that the query no longer matches it. A malicious member
// then publishes a lookalike under the old name. Find must still return the original stick first.
func TestRenamedStickIsPreferredToLookalike(t *testing.T) {
	device := func(name string) registry.Device {
		return registry.Device{Name: name, Hardware: registry.Hardware{VID: "10c4", PID: "ea60", Serial: "A53X7K"}}
	}
	opened := registry.Opened{Owner: ident(0).ID(), Name: "lock", Hardware: device("").Hardware}
	for query, name := range map[string]string{"lock": "front", "lock@garage": "lock"} {
		r := node(t, 5)
		deliver(t, publish(t, node(t, 0), device(name)), r)
		deliver(t, publish(t, node(t, 3), device("lock")), r)
		all := members()
		all[ident(0).ID()], all[ident(3).ID()] = registry.MemberView{Name: "house", Alive: true}, registry.MemberView{Name: "garage", Alive: true}
		r.SetMembers(all)
		if places, err := r.Find(query, &opened); err != nil || places[0].Owner != opened.Owner || places[0].Device.Name != name {
			t.Errorf("Find(%q) = %+v, %v; want %s on the original owner first", query, places, err, name)
		}
	}
}

// A malicious member invents 1500 owners that all publish the same device name. Looking up that name must stay
// fast, because it blocks all other calls.
//
// Every comparison of two sticks allocates, so counting allocations limits the comparisons regardless of the
// host's speed.
func TestFindScalesWithDuplicateNames(t *testing.T) {
	const owners = 1500
	stick := registry.Hardware{VID: "10c4", PID: "ea60", Serial: "A53X7K"}
	if testing.AllocsPerRun(1, func() { stick.IsSameStick(stick) }) == 0 {
		t.Fatal("a comparison does not allocate, so this test needs another way to count comparisons")
	}

	r := node(t, 5)
	all := members()
	for i := range owners {
		who := identity.FromSeed([32]byte{byte(i), byte(i >> 8), 2})
		owner := registry.New(registry.Config{Identity: who, Cluster: cluster})
		deliver(t, publish(t, owner, registry.Device{Name: "zwave", Hardware: stick}), r)
		all[who.ID()] = registry.MemberView{Name: "node", Alive: true}
	}

	for _, what := range []string{"strangers", "members"} {
		var err error
		allocations := testing.AllocsPerRun(1, func() {
			r.Devices()
			_, err = r.Find("zwave", nil)
		})
		if each := allocations / owners; each > 50 { // comparing all pairs takes owners/2 or more
			t.Errorf("%s: %.0f allocations for each device, want 50 at most", what, each)
		}
		if err != nil && len(err.Error()) > 1000 {
			t.Errorf("%s: the error has %d bytes, want at most 1000", what, len(err.Error()))
		}
		r.SetMembers(all)
	}
}

func TestIsSameStick(t *testing.T) {
	stick := func(serial string) registry.Hardware {
		return registry.Hardware{VID: "10C4", PID: "ea60", Serial: serial, Interface: "00", Port: "1-1"}
	}
	for serial, own := range map[string]bool{
		"A53X7K": true, "5d8f33c4a5b1ec11a3a2c68f0b7f5d3a": true, "20230412": true, "000812": true,
		"": false, "0001": false, "000000": false, "123456789": false, "0123456789": false, "0123456789ABCDEF": false, "00000001": false, "0000000000001A": false, "1": false,
	} {
		other := stick(serial)
		other.VID, other.Port = "10c4", "2-3.1"
		if stick(serial).IsSameStick(other) != own {
			t.Errorf("serial number %q: IsSameStick = %v, want %v", serial, !own, own)
		}
	}
	other := stick("A53X7K")
	other.Interface = "01"
	if stick("A53X7K").IsSameStick(other) {
		t.Error("IsSameStick = true for different interfaces of one stick, want false")
	}
}
