package view

import (
	"testing"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

func TestStandbyText(t *testing.T) {
	host := func(name string, role registry.Role, term uint64) registry.StandbyHost {
		s := registry.Standby{Role: role, Term: term, Trusts: registry.Nodes{IDs: []identity.NodeID{{'b'}, {'c'}}}}
		return registry.StandbyHost{Standby: s, Node: identity.NodeID{name[0]}, NodeName: name, IsAlive: name != "off"}
	}
	a := host("a", registry.RoleConnected, 2)
	for want, hosts := range map[string][]registry.StandbyHost{
		"":                                   nil,
		"dialled by a; standing by: no host": {a},
		"dialled by a; standing by: b, c":    {a, host("b", registry.RoleWaiting, 1), host("c", registry.RoleListening, 0)},
		"dialled by b; standing by: a":       {host("a", registry.RoleWaiting, 2), host("b", registry.RoleTrying, 0)},
		"dialled by a; standing by: no host; may not take over: b, stranger": {a, host("b", registry.RoleBarred, 0), host("stranger", registry.RoleWaiting, 0)},
		"dialled by a; standing by: no host; offline: b, off":                {a, host("b", registry.RoleConnected, 1), host("off", registry.RoleWaiting, 0)},
	} {
		if have := standbyText(client.Device{NodeID: a.Node, Standby: hosts}); have != want {
			t.Errorf("standbyText returned %q, want %q", have, want)
		}
	}
}
