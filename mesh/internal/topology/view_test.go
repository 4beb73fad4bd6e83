package topology_test

import (
	"testing"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/topology"
)

func TestDistant(t *testing.T) {
	hub, id := identity.NodeID{1}, identity.NodeID{2}
	for name, row := range map[string]struct {
		member  topology.Member
		distant [3]bool // indexed by Uplink
		news    [3]bool
	}{
		"never contacted":        {topology.Member{}, [3]bool{true, true, true}, [3]bool{}},
		"relayed":                {topology.Member{HasPath: true}, [3]bool{true, true, true}, [3]bool{}},
		"direct":                 {topology.Member{HasPath: true, IsDirect: true}, [3]bool{true, true, false}, [3]bool{false, false, true}},
		"local, switched off":    {topology.Member{IsLocal: true}, [3]bool{}, [3]bool{true, true, true}},
		"partner":                {topology.Member{IsPartner: true, HasPath: true}, [3]bool{}, [3]bool{false, true, true}},
		"partner without a path": {topology.Member{IsPartner: true}, [3]bool{false, true, true}, [3]bool{}},
	} {
		members := map[identity.NodeID]topology.Member{id: row.member}
		for _, uplink := range []topology.Uplink{topology.Connected, topology.Interrupted, topology.Stranded} {
			v := topology.View{Hubs: []identity.NodeID{hub}, Uplink: uplink, Members: members}
			if v.IsDistant(id) != row.distant[uplink] || v.SharesNews(id) != row.news[uplink] {
				t.Errorf("%s, uplink %d: IsDistant = %v, SharesNews = %v; want %v, %v", name, uplink, v.IsDistant(id), v.SharesNews(id), row.distant[uplink], row.news[uplink])
			}
			if v.IsDistant(hub) {
				t.Errorf("uplink %d: the hub is distant", uplink)
			}
		}

		for _, v := range []topology.View{{}, {IsHub: true, Members: members}} {
			if v.IsDistant(id) || v.IsUncertain(id) {
				t.Errorf("%s: distant for a host that follows no hub", name)
			}
		}
	}
}
