// Package reports describes the activity of a device for users: its sessions, its traffic and its events.
//
// A device's owner responds to cluster.ReportProtocol with a report. The requesting host merges its own
// events into that report, which gives the device's timeline (timeline.go).
//
// Reporter.Run owns all goroutines.
package reports

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

// Config has the arguments of New.
type Config struct {
	Settings *settings.Settings    // the configuration in use
	Cluster  *cluster.Cluster      // provides the mesh and the registry
	Events   *events.Log           // the event journal
	Monitor  *reachability.Monitor // knows which members respond
	Owner    *owner.Owner          // manages this host's devices
	Consumer *consumer.Consumer    // manages this host's attachments and sessions as a consumer
	Logger   *slog.Logger          // required
}

// Reporter implements control.Reporter and web.DeviceReports. It is safe for concurrent use.
type Reporter struct {
	config  Config
	mesh    *mesh.Mesh
	log     *slog.Logger
	metered *metered.Reports // caches the reports of metered owners
}

// New returns a Reporter for the parts of an agent. Call it before those parts start running.
func New(c Config) *Reporter {
	c.Events.SetFormerNames(c.Owner.StoredNames())
	return &Reporter{config: c, mesh: c.Cluster.Mesh, log: c.Logger, metered: metered.NewReports()}
}

// Run serves cluster.ReportProtocol, and turns changes of members and devices into events, until ctx is done.
func (rep *Reporter) Run(ctx context.Context) error {
	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error {
		return cluster.ServeRequests(ctx, rep.config.Cluster, cluster.ReportProtocol, cluster.RequestTimeout, rep.serveReport)
	})
	running.Go(func() error { rep.followEvents(ctx); return nil })
	return running.Wait()
}

// Sessions implements control.Reporter.
func (rep *Reporter) Sessions() []client.Session {
	state := map[bool]string{true: "open", false: "holding"}
	paths := map[identity.NodeID]string{}
	for _, m := range rep.mesh.Members() {
		paths[m.ID] = m.Path
	}

	all := rep.config.Consumer.Waits.ProgramSessions(rep.mesh.Self())
	for i, s := range all {
		all[i].Peer = rep.config.Cluster.NameOf(s.PeerID)
		all[i].Path = paths[s.PeerID]
	}

	for _, s := range rep.config.Owner.Publisher.Sessions() {
		all = append(all, client.Session{
			ID: s.ID.String(), Device: s.Device, Role: "owner", Peer: rep.config.Cluster.NameOf(s.Peer), PeerID: s.Peer,
			Path: paths[s.Peer], State: state[s.Connected], Line: s.Line.String(),
			Modem: s.Modem, Since: client.Seconds(s.Age), Sent: s.Sent, Received: s.Received,
			Kind: client.Kind(s.Kind), User: s.User, ReadOnly: s.ReadOnly,
			RTT: cluster.Milliseconds(s.RoundTrip), Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost,
		})
	}

	for _, s := range rep.config.Consumer.Attacher.Statuses() {
		if s.Session == (session.ID{}) {
			continue
		}
		use := client.Session{
			ID: s.Session.String(), Device: s.Device, Role: "consumer", Peer: rep.config.Cluster.NameOf(s.Owner), PeerID: s.Owner,
			Path: paths[s.Owner], State: state[s.State == use.Connected], Since: client.Seconds(s.Age), Sent: s.Sent, Received: s.Received,
			Kind: client.Kind(s.Kind), RTT: cluster.Milliseconds(s.RoundTrip), Resumed: s.Resumed, Gaps: s.Gaps, Lost: s.Lost,
		}
		use.Line = s.Line.String()
		all = append(all, use)
	}

	slices.SortFunc(all, func(x, y client.Session) int {
		return cmp.Or(strings.Compare(x.Device, y.Device), strings.Compare(x.ID, y.ID))
	})
	return all
}

// Traffic implements web.DeviceReports.
func (rep *Reporter) Traffic() map[string]client.Traffic {
	all := map[string]client.Traffic{}
	for name, t := range rep.config.Owner.Publisher.Totals() {
		all[name] = client.Traffic(t)
	}
	return all
}

// Events implements control.Reporter.
func (rep *Reporter) Events(after uint64) []client.Event {
	return rep.config.Events.Events(after, time.Now())
}

const (
	// minEventInterval is the minimum time between two checks for events.
	minEventInterval = time.Second
	// eventPoll is how often followEvents checks without a change signal. Some events have no signal, such
	// as a new path that has lasted long enough to be reported.
	eventPoll = 10 * time.Second
)

// followEvents passes snapshots of the agent's state to the journal, which derives events from them. It
// runs until ctx is done.
func (rep *Reporter) followEvents(ctx context.Context) {
	changes, stop := rep.config.Cluster.Changes.Watch()
	defer stop()
	poll := time.Tick(eventPoll)
	throttle := cluster.Throttle{Factor: 99, Longest: eventPoll} // use at most 1 % of a core
	for {
		began := time.Now()
		rep.config.Events.Update(rep.snapshot())
		if !chans.Sleep(ctx, max(minEventInterval, throttle.PauseAfter(time.Since(began)))) {
			return
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-poll:
		}
	}
}

func (rep *Reporter) snapshot() journal.View {
	held := map[string]bool{}
	for _, s := range rep.config.Owner.Publisher.Sessions() {
		held[s.Device] = held[s.Device] || !s.Connected
	}
	return journal.View{
		Starting:   rep.config.Cluster.IsStarting(),
		Nodes:      rep.config.Monitor.Nodes(),
		Devices:    rep.config.Cluster.Registry.Devices(),
		LastUsable: rep.config.Cluster.Registry.LastUsable(), // read after Devices, so that it covers every failed device in that list
		Traffic:    rep.Traffic(),
		Held:       held,
	}
}
