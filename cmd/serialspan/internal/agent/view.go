package agent

import (
	"cmp"
	"context"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/health/problems"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry"
)

var _ control.Agent = (*Agent)(nil)

// Status implements control.Agent.
func (a *Agent) Status() client.Status {
	isStarting := a.IsStarting() // first, so that the rest is complete if it is false
	s := a.mesh.Status()
	shown, notes := a.problems.Look()
	return client.Status{
		Version: a.options.Version, Node: s.Name, ID: s.ID, MeshAddress: s.Address,
		Cluster: a.mesh.Secret().Fingerprint(), Key: a.key(), Epoch: s.Epoch, Uptime: client.Seconds(a.now()),
		Listen: s.Listen.String(), Members: len(*a.peers.Load()) + 1, Starting: isStarting,
		Counters: map[string]uint64{
			"join_answered":      s.Joins.Answered,
			"join_completed":     s.Joins.Completed,
			"join_refused":       s.Joins.Refused,
			"join_junk":          s.Joins.Junk,
			"join_stray":         s.Joins.Stray + s.Joins.Repeated + s.Joins.Replayed,
			"join_limited":       s.Joins.Limited,
			"junk_datagrams":     s.Strangers,
			"control_dropped":    s.Dropped,
			"datagrams_dropped":  s.PlaneDropped,
			"datagrams_no_route": s.NoRoute,
			"send_errors":        s.SendErrors,
			"websocket_full":     s.WebSocketFull,
			"kubespan_refused":   s.BareRefused,
			"kubespan_unknown":   s.BareUnknown,
			"cookies_met":        s.CookiesMet,
			"relay_passed":       s.RelayPassed,
			"relay_limited":      s.RelayLimited,
			"relay_refused":      s.RelayRefused,
			"browsers_refused":   a.attacher.Browsers(),
		},
		Traffic:  client.WireTraffic{Sent: s.Traffic.Sent, Received: s.Traffic.Received, PerDay: s.Traffic.PerDay, Metered: a.options.Config.Mesh.Metered},
		KubeSpan: a.kubeSpan(s.KubeSpan),
		Modbus:   a.publisher.ModbusUnits(),
		Problems: problem.Texts(shown), ProblemDetails: problems.Details(shown), Notes: problems.Details(notes),
	}
}

// Nodes implements control.Agent.
func (a *Agent) Nodes() []client.Node {
	states := map[mesh.State]client.NodeState{
		mesh.Known: client.NodeKnown, mesh.Alive: client.NodeAlive, mesh.Left: client.NodeLeft, mesh.Dead: client.NodeDead,
	}
	var all []client.Node
	for _, m := range a.mesh.Members() {
		n := client.Node{
			Name: m.Name, ID: m.ID, State: states[m.State], Path: m.Path, Endpoint: m.Endpoint,
			RTT: milliseconds(m.RoundTrip), Lost: lost(m.Lost), Version: m.Version, Self: m.Self, Class: classOf(m.Endpoint), KubeSpan: m.KubeSpan,
			Metered: a.isMetered(m.ID),
		}
		if n.State == client.NodeAlive && a.silent.Of(m.ID) > 0 {
			n.State = client.NodeSilent
		}
		if witness := a.silent.HeardBy(m); !witness.IsZero() {
			n.HeardBy = a.nameOf(witness)
		}
		if m.SkewKnown {
			n.Skew = new(client.Seconds(m.Skew))
		}
		if m.Heard >= 0 && !m.Self {
			n.Heard = new(client.Seconds(m.Heard))
		}
		all = append(all, n)
	}
	all = append(all, a.removedNodes()...)
	slices.SortFunc(all, func(x, y client.Node) int { return cmp.Or(strings.Compare(x.Name, y.Name), x.ID.Compare(y.ID)) })
	return all
}

// Devices implements control.Agent.
func (a *Agent) Devices() []client.Device {
	var all []client.Device
	hosts := map[string][]registry.StandbyHost{}
	for _, s := range a.registry.Devices() {
		d := a.silent.Mark(device(s))
		if s.Standby != nil {
			d = a.withStandby(d, hosts)
		}
		all = append(all, d)
	}
	return all
}

func device(s registry.Status) client.Device {
	out := client.Device{Device: s.Device, Node: s.OwnerName, NodeID: s.Owner, Conflict: s.Conflict}
	if out.Node == "" {
		out.Node = s.Owner.Short()
	}
	if user := s.Device.User; !user.IsZero() {
		out.User = cmp.Or(s.UserName, user.Short())
	}
	return out
}

// Attachments implements control.Agent.
func (a *Agent) Attachments() []client.Attachment {
	all := a.wanted.List()
	why, _ := a.wanted.LookForMissing()
	for i, x := range all {
		if err := why[x.Device]; err != nil && x.State == client.AttachmentReady {
			all[i].State, all[i].Error = client.AttachmentWaiting, err.Error()
		}
	}
	return all
}

// Sessions implements control.Agent.
func (a *Agent) Sessions() []client.Session {
	state := map[bool]string{true: "open", false: "holding"}
	paths := map[identity.NodeID]string{}
	for _, m := range a.mesh.Members() {
		paths[m.ID] = m.Path
	}
	var all []client.Session
	for _, s := range a.publisher.Sessions() {
		all = append(all, client.Session{
			ID: s.ID.String(), Device: s.Device, Role: "owner", Peer: a.nameOf(s.Peer), PeerID: s.Peer,
			Path: paths[s.Peer], State: state[s.Connected], Line: s.Line.String(), Modem: s.Modem, Since: client.Seconds(s.Age), Sent: s.Sent, Received: s.Received,
			Kind: client.Kind(s.Kind), User: s.User, ReadOnly: s.ReadOnly, RTT: milliseconds(s.RoundTrip), Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost,
		})
	}
	for _, s := range a.attacher.Statuses() {
		if s.Session == (session.ID{}) {
			continue
		}
		use := client.Session{
			ID: s.Session.String(), Device: s.Device, Role: "consumer", Peer: a.nameOf(s.Owner), PeerID: s.Owner,
			Path: paths[s.Owner], State: state[s.State == use.Connected], Since: client.Seconds(s.Age), Sent: s.Sent, Received: s.Received,
			Kind: client.Kind(s.Kind), RTT: milliseconds(s.RoundTrip), Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost,
		}
		if !s.Line.IsZero() {
			use.Line = s.Line.String()
		}
		all = append(all, use)
	}
	slices.SortFunc(all, func(x, y client.Session) int {
		return cmp.Or(strings.Compare(x.Device, y.Device), strings.Compare(x.ID, y.ID))
	})
	return all
}

// Watch implements control.Agent.
func (a *Agent) Watch() (signals <-chan struct{}, stop func()) { return a.changes.watch() }

// Attach implements control.Agent.
func (a *Agent) Attach(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	defer a.changes.tell()
	if err := a.attacher.WaitSetUp(ctx); err != nil { // after a start it may exist, and have no link yet
		return client.Attachment{}, err
	}
	made, err := a.wanted.Attach(spec, control.CallerOf(ctx))
	return made, controlError(err)
}

// Detach implements control.Agent.
func (a *Agent) Detach(ctx context.Context, id string) error {
	defer a.changes.tell()
	return controlError(a.wanted.Detach(id, control.CallerOf(ctx)))
}

func lost(l mesh.Loss) client.Loss {
	return client.Loss{To: int(math.Round(100 * l.To)), From: int(math.Round(100 * l.From))}
}

func milliseconds(d time.Duration) float64 { return float64(d) / float64(time.Millisecond) }
