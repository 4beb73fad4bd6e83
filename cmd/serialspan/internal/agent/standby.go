package agent

import (
	"context"
	"errors"
	"slices"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/publish"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// openStandby makes the part for gateways with standby. The publisher is made later, since it needs that part.
func (a *Agent) openStandby() {
	a.standby = standby.Open(standby.Config{
		Self: a.mesh.Self(), Dir: a.store.Dir(), Registry: a.registry, Logger: a.log,
		Gateways: func() []publish.Standby { return a.publisher.Standby() },
		Obey:     func(name string, o publish.Order) { a.publisher.Obey(name, o) },
		Publish:  a.sync.SetStandby, Merge: a.sync.OnBroadcast, Ask: a.askStandby,
		Ping: func(ctx context.Context, node identity.NodeID) bool {
			// On a metered line gossip finds a dead host, or a program that waits for it.
			return a.isMetered(node) || len(a.mesh.Ask(ctx, []identity.NodeID{node})) == 0
		},
		IsStarting: a.IsStarting, IsRemoved: a.mesh.IsRemoved, NameOf: a.nameOf, Metered: a.livingMetered,
	})
}

// livingMetered is standby.Config.Metered.
func (a *Agent) livingMetered() (ids []identity.NodeID) {
	alive := slices.DeleteFunc(a.mesh.Members(), func(m mesh.Member) bool { return m.State != mesh.Alive })
	for _, m := range alive {
		if m.Metered && len(alive) > 1 {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

func (a *Agent) askStandby(ctx context.Context, host identity.NodeID, request standby.Request) (answer standby.Answer, err error) {
	if err = a.ask(ctx, host, standby.Protocol, request, &answer); errors.Is(err, mesh.ErrUnknownProtocol) {
		return standby.Answer{}, nil // an older version, which is there
	}
	return answer, err
}

func (a *Agent) serveStandby(_ context.Context, request standby.Request, _ identity.NodeID) any {
	return a.standby.Serve(request)
}

// withStandby returns a device with the hosts of its gateway, its own node first. named has the results of
// registry.Registry.StandbyHosts so far.
func (a *Agent) withStandby(d client.Device, named map[string][]registry.StandbyHost) client.Device {
	if named[d.Name] == nil {
		named[d.Name] = a.registry.StandbyHosts(d.Name)
	}
	for _, h := range named[d.Name] {
		switch {
		case h.Address != d.Hardware.Path || h.Role == registry.RolePlain:
		case h.Node == d.NodeID:
			d.Standby = slices.Insert(d.Standby, 0, h)
		case len(d.Standby) < registry.MaxNodes:
			d.Standby = append(d.Standby, h)
		}
	}
	return d
}
