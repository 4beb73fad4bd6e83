package owner

import (
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

// Declare implements control.Owner.
func (o *Owner) Declare(request client.DeclareRequest) error {
	if o.settings.AtStart().Node.Ephemeral {
		return client.Errorf(client.Refused, "remove that key and restart the agent", "declare devices: a host with node.ephemeral does not publish devices")
	}

	err := o.settings.Declare(request)
	o.hideReplaced()
	o.cluster.Changes.Notify()
	return err
}

// hideReplaced tells the registry which members were reinstalled.
func (o *Owner) hideReplaced() {
	current := map[identity.NodeID]identity.NodeID{}
	for _, r := range o.settings.Replaced() {
		current[r.Previous] = r.Current
	}
	registry.ReplacementsOf(o.registry).Set(current)
}

// nameDeclared makes the problems name a declared rule by its source, because the user never sees its index.
func (o *Owner) nameDeclared(all []problem.Problem) []problem.Problem {
	config := o.settings.Current()
	for i, p := range all {
		all[i].Object, all[i].Cause, all[i].Next = config.NameDeclared(p.Object), config.NameDeclared(p.Cause), config.NameDeclared(p.Next)
	}
	return all
}
