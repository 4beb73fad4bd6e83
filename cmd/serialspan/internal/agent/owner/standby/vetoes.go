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

// vetoesFile stores the hosts that bar this host from taking over a gateway; see package takeover. The registry is
// not stored on disk. Without this file, a restriction would end if this host restarted while the barring host
// was off.
const vetoesFile = "standby.json"

// savedBars is the content of vetoesFile. Later versions only add keys.
type savedBars struct {
	Version int                             `json:"version"`   // always 1
	By      map[string]registry.StandbyHost `json:"barred_by"` // the barring host, by gateway name
}

// takeoverVetoes remembers across restarts which hosts bar this host from taking over gateways.
type takeoverVetoes struct {
	config Config
	file   *state.File[savedBars]
}

func openVetoes(config Config) takeoverVetoes {
	const loss = "this host may take over a gateway even if another host's rule is more restrictive"
	return takeoverVetoes{config, state.Open[savedBars](config.Dir, vetoesFile, loss, config.Logger)}
}

// addSaved adds the saved barring host to the hosts from the registry, unless that host has been heard from
// since, or was removed. If the host is already in the list, addSaved restores its saved term, because a
// restarted host no longer knows that it had the gateway.
func (v takeoverVetoes) addSaved(rule registry.Standby, hosts []registry.StandbyHost) []registry.StandbyHost {
	by, ok := v.file.Get().By[rule.Name]
	if at := slices.IndexFunc(hosts, func(h registry.StandbyHost) bool { return h.Node == by.Node }); at >= 0 {
		hosts[at].Term = max(hosts[at].Term, by.Term)
		return hosts
	}
	if !ok || v.config.Registry.IsHeard(by.Node) || v.config.IsRemoved(by.Node) {
		return hosts
	}
	return append(hosts, by)
}

// save records which host bars this one. It writes immediately, because a power cut must not lift an access
// restriction.
func (v takeoverVetoes) save(o takeover.Orders) {
	by, saved := o.BarredBy, v.file.Get().By
	_, was := saved[o.Own.Name]
	isBarred := by.Node != identity.NodeID{}
	if !isBarred && (!was || o.Own.Role == registry.RoleListening) {
		return
	}

	next := savedBars{Version: 1, By: map[string]registry.StandbyHost{}}
	maps.Copy(next.By, saved)
	delete(next.By, o.Own.Name)
	if isBarred {
		// It only matters whether the host has ever had the gateway, so the term is saved as 0 or 1. A new
		// connection then causes no write.
		by.Role = registry.RoleListening
		by.Term = min(by.Term, 1)
		by.Turn = 0
		next.By[o.Own.Name] = registry.StandbyHost{Standby: by.Standby, Node: by.Node, NodeName: by.NodeName}
	}

	if !reflect.DeepEqual(next.By, saved) {
		_ = v.file.Put(next) // the status reports an error
	}
}

// File returns the state file.
func (g *Gateways) File() state.AnyFile { return g.vetoes.file }
