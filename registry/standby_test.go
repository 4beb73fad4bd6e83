package registry_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const gatewayAddress = "tcp://esp:23"

// standbyHost describes what a node publishes about the gateway. If term is 0, it publishes no device entry.
type standbyHost struct {
	term    uint64
	state   registry.State
	trusts  []int // nil: every member
	address string
	isPlain bool
}

func (h standbyHost) messages(t *testing.T, n int) []registry.Message {
	r := node(t, n)
	s := registry.Standby{Name: "zwave", Address: gatewayAddress + h.address, Role: registry.RoleWaiting, Term: h.term, Trusts: registry.Nodes{All: h.trusts == nil}}
	for _, other := range h.trusts {
		s.Trusts.IDs = append(s.Trusts.IDs, ident(other).ID())
	}
	if !h.isPlain {
		if early, err := r.SetStandby([]registry.Standby{s}); len(early) > 0 || err != nil {
			t.Fatalf("SetStandby before the first Publish returned %d messages, error %v; want none", len(early), err)
		}
	}
	if h.term == 0 {
		return publish(t, r)
	}
	return publish(t, r, registry.Device{Name: "zwave", State: h.state, Hardware: registry.Hardware{Path: s.Address}})
}

// TestNamesWithStandby checks how a gateway's name resolves when several hosts can own it. "again" is the result
// on a host that has previously opened the gateway through garage.
func TestNamesWithStandby(t *testing.T) {
	const garage, server, shed, away = 0, 1, 3, registry.StateAway
	type hosts = map[int]standbyHost
	all, onlyServer := &registry.Nodes{All: true}, &registry.Nodes{IDs: []identity.NodeID{ident(server).ID()}}

	for _, row := range []struct {
		what                   string
		has                    hosts
		dead                   []int
		remembered             *registry.Nodes
		again, first, atGarage string
		listed                 string
	}{
		{"the garage dials", hosts{garage: {term: 1}, shed: {}}, nil, nil, "garage", "garage", "garage", "garage"},
		{"taken over", hosts{garage: {term: 1}, shed: {term: 2}}, []int{garage}, nil, "garage, shed", "shed", "garage", "shed"},
		{"taken over before gossip knows", hosts{garage: {term: 1}, shed: {term: 2}}, nil, nil, "garage, shed", "shed", "garage", "shed"},
		{"the garage stands by", hosts{garage: {}, shed: {term: 2}}, nil, nil, "shed", "shed", "away", "shed"},
		{"the garage has lost the gateway", hosts{garage: {term: 1, state: away}, shed: {term: 2}}, nil, nil, "shed", "shed", "away", "shed"},
		{"the gateway refuses the shed", hosts{garage: {term: 1}, shed: {term: 2, state: away}}, nil, nil, "garage", "garage", "garage", "garage"},
		{"and the garage is dead", hosts{garage: {term: 1}, shed: {term: 2, state: away}}, []int{garage}, nil, "away", "away", "garage", "shed"},
		{"nobody has dialled", hosts{garage: {}, shed: {}}, nil, nil, "away", "away", "away", ""},
		{"a host that is not named", hosts{garage: {term: 1, trusts: []int{server}}, shed: {term: 2}}, []int{garage}, all, "garage", "ambiguous", "garage", "garage! shed!"},
		{"the same while the garage stands by", hosts{garage: {trusts: []int{server}}, shed: {term: 2}}, nil, all, "changed", "shed", "away", "shed"},
		{"one that is named, and one that is not", hosts{garage: {trusts: []int{server}}, server: {term: 2, trusts: []int{garage}}, shed: {term: 9}}, nil, nil, "server", "ambiguous", "away", "server! shed!"},
		{"another address", hosts{garage: {term: 1}, shed: {term: 2, address: "0"}}, []int{garage}, all, "garage", "ambiguous", "garage", "garage! shed!"},
		{"the garage has no standby", hosts{garage: {term: 1, isPlain: true}, shed: {term: 2}}, []int{garage}, all, "garage", "ambiguous", "garage", "garage! shed!"},
		{"the shed has none", hosts{garage: {term: 1}, shed: {term: 2, isPlain: true}}, []int{garage}, all, "garage", "ambiguous", "garage", "garage! shed!"},
		{"after a power cut", hosts{shed: {term: 1}}, []int{garage}, all, "shed", "shed", "none", "shed"},
		{"the same, not named", hosts{shed: {term: 1}}, []int{garage}, onlyServer, "changed", "shed", "none", "shed"},
		{"the same, opened without standby", hosts{shed: {term: 1}}, []int{garage}, nil, "changed", "shed", "none", "shed"},
	} {
		t.Run(row.what, func(t *testing.T) {
			r := node(t, 5)
			for n, h := range row.has {
				deliver(t, h.messages(t, n), r)
			}
			r.SetMembers(members(row.dead...))
			opened := &registry.Opened{Owner: ident(garage).ID(), Name: "zwave", Hardware: registry.Hardware{Path: gatewayAddress}, Trusts: row.remembered}

			var listed []string
			for _, s := range r.Devices() {
				listed = append(listed, s.OwnerName+map[bool]string{true: "!"}[s.Conflict])
			}
			slices.Sort(listed)

			have := []string{foundText(r.Find("zwave", opened)), foundText(r.Find("zwave", nil)), foundText(r.Find("zwave@garage", opened)), strings.Join(listed, " ")}
			if want := []string{row.again, row.first, row.atGarage, row.listed}; !slices.Equal(have, want) {
				t.Errorf("again, first, at the garage, listed: %q; want %q", have, want)
			}
		})
	}
}

// SetStandby must leave out any gateway that would make the list too large for other members to accept.
func TestStandbyHasLimits(t *testing.T) {
	r, other := node(t, 0), node(t, 1)
	publish(t, r)
	var all []registry.Standby
	for n := range 40 {
		all = append(all, registry.Standby{Name: fmt.Sprint("gateway-", n), Role: registry.RoleWaiting, Allow: registry.Nodes{IDs: make([]identity.NodeID, registry.MaxNodes)}})
	}
	all[0].Trusts.IDs = make([]identity.NodeID, registry.MaxNodes+1)

	messages, err := r.SetStandby(all)
	if len(messages) != 1 {
		t.Errorf("SetStandby returned %d messages, want 1", len(messages))
	}
	if err == nil || !strings.Contains(err.Error(), `"gateway-0": a list has more`) || !strings.Contains(err.Error(), `"gateway-39"`) {
		t.Errorf("SetStandby returned %v, want errors for gateway-0 (list too long) and gateway-39", err)
	}

	exchange(t, r, other)
	if len(other.StandbyHosts("gateway-1")) != 1 || len(other.StandbyHosts("gateway-0")) != 0 {
		t.Errorf("the other node has standby hosts %v for gateway-0 and %v for gateway-1, want none and one", other.StandbyHosts("gateway-0"), other.StandbyHosts("gateway-1"))
	}

	if again, _ := r.SetStandby(all); len(again) > 0 {
		t.Error("SetStandby with unchanged gateways returned a message, want none")
	}
}
