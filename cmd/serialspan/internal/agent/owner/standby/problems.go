package standby

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/faults"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner/standby/takeover"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
	"github.com/serialspan/serialspan/registry/naming"
)

// maxNamed is the maximum number of devices that a note lists.
const maxNamed = 8

// Problems reports why this host would not take over a gateway, and where the hosts' rules differ. It also
// returns notes that recommend standby where several hosts dial the same address.
func (g *Gateways) Problems() (all []problem.Problem) {
	if g.config.IsLeaf {
		return g.leafProblems()
	}

	last := cmp.Or(g.outcome.Load(), &outcome{})
	if last.publishErr != nil {
		for _, p := range faults.List(problem.RegistryRefused, last.publishErr) {
			all = append(all, p.OrNext("use standby for fewer gateways, or list fewer members"))
		}
	}
	for _, name := range slices.Sorted(maps.Keys(last.orders)) {
		o := last.orders[name]
		for _, p := range []problem.Problem{g.problemOf(o), allowProblem(o)} {
			if !p.IsZero() {
				p.Object = "device " + name + " at " + o.Own.Address
				all = append(all, p)
			}
		}
	}
	return append(all, dialledTwice(g.config.Registry.Devices())...)
}

// leafProblems reports the gateways that were published with --standby before this host became a leaf.
func (g *Gateways) leafProblems() (all []problem.Problem) {
	for _, s := range g.config.Gateways() {
		all = append(all, problem.Problem{
			Code: problem.GatewayNoTakeover, Object: "device " + s.Rule.Name + " at " + s.Rule.Address,
			Cause: "it is not published: " + configs.LeafCannotStandBy,
			Next:  "remove that key and restart the agent, or run: serialspan publish " + naming.ShellWord(s.Rule.Name) + " --clear standby",
		})
	}
	return all
}

// problemOf returns the problem with one of this host's gateways, or the zero value if there is none. The caller
// sets the problem's object.
func (g *Gateways) problemOf(o takeover.Orders) problem.Problem {
	switch by := o.BarredBy; {
	case o.Own.Role == registry.RoleBarred:
		node := nameOf(by)
		p := problem.Problem{Code: problem.GatewayNoTakeover}
		if by.Trusts.Has(g.config.Self) {
			p.Cause = "this host will not take over, because its rule allows members that the rule on host " + node + " excludes"
			p.Next = "use the same allow and allow_read on both hosts"
		} else {
			p.Cause = "this host will not take over, because standby on host " + node + " does not list it"
			p.Next = fmt.Sprintf("add %s to that list, or remove the rule here", g.config.Self)
		}
		return orRemove(p, by)
	case o.IsContested:
		return problem.Problem{
			Code:  problem.GatewayUnsteady,
			Cause: "the gateway closed the connection, and an unreachable host may be connecting to it too, so this host is backing off",
			Next:  "check the network between the hosts: serialspan nodes",
		}
	}

	for _, h := range g.config.Registry.StandbyHosts(o.Own.Name) {
		if h.Node == o.Dialler && h.Role == registry.RolePlain {
			return problem.Problem{
				Code:  problem.GatewayNoTakeover,
				Cause: fmt.Sprintf("host %s connects to it without standby, so programs will not follow a takeover", g.config.Cluster.NameOf(h.Node)),
				Next:  "add standby to the rule there",
			}
		}
	}
	return problem.Problem{}
}

// allowProblem returns a problem if the hosts' rules allow different members to use the device. It returns the
// zero value for a barred host, which problemOf already reports.
func allowProblem(o takeover.Orders) problem.Problem {
	other := o.DiffersFrom
	if other.Node.IsZero() || o.Own.Role == registry.RoleBarred {
		return problem.Problem{}
	}
	return orRemove(problem.Problem{
		Code:  problem.GatewayAllow,
		Cause: "the rule on host " + nameOf(other) + " has a different allow or allow_read, and only the connected host's rule applies",
		Next:  "use the same allow and allow_read on both hosts",
	}, other)
}

// orRemove adds the removal of h to the remedies of p, unless h is alive.
func orRemove(p problem.Problem, h registry.StandbyHost) problem.Problem {
	if !h.IsAlive {
		p.Next += fmt.Sprintf(", or if %s is gone for good: serialspan nodes remove %s", nameOf(h), h.Node)
		p.Actions = []problem.Action{control.RemoveNodeAction(h.Node)}
	}
	return p
}

func nameOf(h registry.StandbyHost) string { return cmp.Or(h.NodeName, h.Node.Short()) }

// dialledTwice returns a note for each gateway address that several hosts publish. It is only a note, because
// the same address may refer to different gateways at different sites.
func dialledTwice(devices []registry.Status) (all []problem.Problem) {
	byAddress := map[string][]registry.Status{}
	for _, s := range devices {
		if path := s.Device.Hardware.Path; s.OwnerAlive && profile.IsGateway(path) {
			if g, err := profile.ParseGateway(path); err == nil && !g.IsLocal() {
				byAddress[g.Endpoint()] = append(byAddress[g.Endpoint()], s)
			}
		}
	}

	for _, address := range slices.Sorted(maps.Keys(byAddress)) {
		some := byAddress[address]
		if !slices.ContainsFunc(some, func(s registry.Status) bool { return s.Owner != some[0].Owner }) {
			continue
		}

		var places []string
		for _, s := range some[:min(len(some), maxNamed)] {
			places = append(places, s.Device.Name+"@"+cmp.Or(s.OwnerName, s.Owner.Short()))
		}
		next := "if it is the same gateway, give their rules the same name and standby: true, so that only one host connects"
		if !slices.ContainsFunc(some, func(s registry.Status) bool { return s.Standby == nil }) {
			next = "if it is the same gateway, give their rules the same name, and list the other hosts under standby in each"
		}
		if g, _ := profile.ParseGateway(some[0].Device.Hardware.Path); g.ESPHome {
			next = "if it is the same ESPHome device, unpublish the port on all hosts but one"
		}
		all = append(all, problem.Problem{
			Code:   problem.NoteGatewayTwice,
			Object: "gateway " + address,
			Cause:  "several hosts connect to it, as " + strings.Join(places, ", "),
			Next:   next,
		})
	}
	return all
}
