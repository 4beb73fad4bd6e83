package standby

import (
	"maps"
	"reflect"
	"slices"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby/takeover"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// barsFile has the hosts that keep this one from taking a gateway over. The registry is not stored, and a restriction
// must not end because this node starts while such a host is off.
const barsFile = "standby.json"

// savedBars is the content of barsFile. Later versions only add keys.
type savedBars struct {
	Version int                             `json:"version"`   // 1
	By      map[string]registry.StandbyHost `json:"barred_by"` // by the gateway's name
}

// bars remembers what keeps this host from taking gateways over.
type bars struct {
	config Config
	file   *state.File[savedBars]
}

func openBars(config Config) bars {
	return bars{config, state.Open[savedBars](config.Dir, barsFile, "this host may take over a gateway even if another host's rule is more restrictive", config.Logger)}
}

// addSaved adds the remembered host to those of the registry, unless that node has spoken since, or was removed.
// A host that has started again no longer knows that it had the gateway, so it gets its remembered term.
func (b bars) addSaved(rule registry.Standby, hosts []registry.StandbyHost) []registry.StandbyHost {
	by, ok := b.file.Get().By[rule.Name]
	if at := slices.IndexFunc(hosts, func(h registry.StandbyHost) bool { return h.Node == by.Node }); at >= 0 {
		hosts[at].Term = max(hosts[at].Term, by.Term)
		return hosts
	}
	if !ok || b.config.Registry.IsHeard(by.Node) || b.config.IsRemoved(by.Node) {
		return hosts
	}
	return append(hosts, by)
}

// save remembers what bars this host. It writes at once, since a power cut must not open a device.
func (b bars) save(o takeover.Orders) {
	by, saved := o.BarredBy, b.file.Get().By
	_, was := saved[o.Own.Name]
	isBarred := by.Node != identity.NodeID{}
	if !isBarred && (!was || o.Own.Role == registry.RoleListening) {
		return
	}
	next := savedBars{Version: 1, By: map[string]registry.StandbyHost{}}
	maps.Copy(next.By, saved)
	delete(next.By, o.Own.Name)
	if isBarred {
		// Of the term only counts whether the host has had the gateway. So a new connection causes no write.
		by.Role = registry.RoleListening
		by.Term = min(by.Term, 1)
		by.Turn = 0
		next.By[o.Own.Name] = registry.StandbyHost{Standby: by.Standby, Node: by.Node, NodeName: by.NodeName}
	}
	if !reflect.DeepEqual(next.By, saved) {
		_ = b.file.Put(next) // the status reports an error
	}
}

// File returns the state file.
func (g *Gateways) File() state.AnyFile { return g.bars.file }
