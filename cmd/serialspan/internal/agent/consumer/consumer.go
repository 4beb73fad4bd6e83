// Package consumer is the part of the agent that uses devices, both this host's and those of other
// members. It finds devices by name, and runs the attachments and the offers to Home Assistant. Its
// subpackages are:
//
//	resolver       finds the device that a name refers to on this host
//	attachments    decides which attachments exist: those in the configuration, and those created by command
//	esphome        decides which devices this host offers to Home Assistant
//	waits          tracks the programs that are waiting for a device
//
// Consumer.Run owns all goroutines.
package consumer

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/serialspan/serialspan/bridge/attach"
	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/homeassistant"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/cluster"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/attachments"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/esphome"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/resolver"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/consumer/waits"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/owner"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/reachability"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/settings"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
	"github.com/serialspan/serialspan/configs"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// terminalsFile stores the attach.Memory: the rules' line settings, and the symbolic links of PTY
// attachments.
const terminalsFile = "terminals.json"

// Config holds the arguments of Open.
type Config struct {
	Settings *settings.Settings    // the configuration in use
	Cluster  *cluster.Cluster      // this agent's membership in the cluster
	Events   *events.Log           // the event journal
	Monitor  *reachability.Monitor // tracks which members respond
	Owner    *owner.Owner          // serves this host's devices
	Files    attach.FileStore      // keeps PTYs open across a restart; may be nil
	Clock    events.Clock          // default: this host's clock
	Logger   *slog.Logger          // required
}

// Consumer implements control.Consumer. It is safe for concurrent use.
type Consumer struct {
	Resolver      *resolver.Resolver
	Attacher      *attach.Attacher
	AttachmentSet *attachments.Set // tells the Attacher which attachments to create
	PortBook      *attachments.PortBook
	Offers        *esphome.Set
	Waits         *waits.Tracker
	Refusals      *metered.Refusals // caches the refusals of owners on metered links

	longWaits *metered.LongWaits
	tickets   use.Tickets // from the sessions of programs that run their own use
	nodeIDs   *nodeIDMemories
	owner     *owner.Owner
	cluster   *cluster.Cluster
	mesh      *mesh.Mesh
	registry  *registry.Registry
	events    *events.Log
	monitor   *reachability.Monitor
	terminals *state.File[attach.Memory]
	// needed lists the devices of the attachments and offers at startup. LacksDevice must not get them
	// from AttachmentSet, because AttachmentSet resolves names while it holds its lock.
	needed []string
}

// Open reads the state files of names, attachments and offers.
func Open(config Config) *Consumer {
	cl := config.Cluster
	dir := config.Cluster.Store.Dir()
	log := config.Logger
	c := &Consumer{owner: config.Owner, cluster: cl, mesh: cl.Mesh, registry: cl.Registry, events: config.Events, monitor: config.Monitor, Waits: waits.New()}

	c.Refusals = metered.NewRefusals(metered.RefusalsConfig{Dial: cl.DialSession, Entry: cl.Entry})
	c.longWaits = metered.NewLongWaits(cl.IsMetered)
	c.nodeIDs = openNodeIDMemories(cl.Store, config.Clock, log)
	c.Resolver = resolver.Open(resolver.Config{
		Dir: dir, Cluster: cl, Registry: c.registry, Logger: log,
		NodeID: config.Settings.NodeID, SilentFor: c.monitor.Silence.Of, ReportWaiting: config.Owner.Standby.Doubt,
		HasSession: c.Waits.HasSession, Refuses: c.Refusals.Refuses, MayPing: c.longWaits.MayPing,
	})

	c.terminals = state.Open[attach.Memory](dir, terminalsFile, "PTYs show 115200n81 until their devices are found", log)
	c.Attacher = attach.New(attach.Config{
		Resolve:  c.target,
		Opened:   c.Resolver.Remember,
		Watch:    c.registry.Watch,
		Dial:     c.dialOwner,
		Report:   c.events.ReportConsumer,
		Observe:  c.observeAttachment,
		Files:    config.Files,
		Memory:   c.terminals.Get(),
		OnMemory: c.saveTerminals,
		Logger:   log,
	})

	c.openOffers(config.Settings, log)
	start := config.Settings.AtStart()
	c.AttachmentSet = attachments.Open(attachments.Config{Dir: dir, Attacher: c.Attacher, Resolve: c.Resolver.Resolve, Logger: log}, start)
	c.PortBook = attachments.OpenPortBook(c.AttachmentSet)
	c.needed = c.Offers.Entries()
	for _, x := range c.AttachmentSet.Places() {
		c.needed = append(c.needed, x.Device)
	}
	return c
}

// openOffers creates c.Offers, which offers devices to Home Assistant.
func (c *Consumer) openOffers(s *settings.Settings, log *slog.Logger) {
	c.Offers = esphome.Open(esphome.Config{
		Dir: c.cluster.Store.Dir(), Cluster: c.cluster.ID(), Mesh: c.mesh, Members: c.cluster, Logger: log,
		Settings: s.Current, Policy: s.Policy, Resolve: c.Resolver.Resolve, OnChange: c.cluster.Changes.Notify,
		Server: homeassistant.Config{
			Use: use.Config{
				Resolve: c.targetWithRoundTrip, Opened: c.Resolver.Remember, Watch: c.registry.Watch,
				Dial: c.dialOwner, Hold: configs.DefaultHold, Window: session.DefaultWindow,
			},
			Observe: c.observeHomeAssistant, Watch: c.cluster.Changes.Watch, Version: c.cluster.Version,
			Reset: func(ctx context.Context, device, recipe string) error {
				_, err := c.Signal(ctx, device, []string{"reset=" + recipe})
				return err
			},
		},
	})
}

// Run runs the attachments and the offers, and keeps connections for them, until ctx is done.
func (c *Consumer) Run(ctx context.Context) error {
	defer c.nodeIDs.save()

	running, ctx := errgroup.WithContext(ctx)
	running.Go(func() error { return c.Attacher.Run(ctx) })
	running.Go(func() error { return c.Offers.Run(ctx) })
	running.Go(func() error { c.keepConnections(ctx); return nil })
	running.Go(func() error { c.recheckDenials(ctx); return nil })
	return running.Wait()
}

// RefreshDevices resolves names again. Call it after the devices of the cluster have changed.
func (c *Consumer) RefreshDevices() {
	c.Resolver.FollowStandby()
	c.Resolver.FollowProtection()
	c.AttachmentSet.CheckMissing()
	c.PortBook.Update()
	c.Offers.Update()
}

// LacksDevice reports whether any device that this host needed at startup cannot be found.
func (c *Consumer) LacksDevice() bool { return slices.ContainsFunc(c.needed, c.Resolver.Lacks) }

// Attachments implements control.Consumer.
func (c *Consumer) Attachments() []client.Attachment {
	all := c.AttachmentSet.List()
	why, _ := c.AttachmentSet.CheckMissing()
	denials := c.Denials()
	for i, x := range all {
		err := cmp.Or(why[x.Device], denials[attachmentKey(x.Where, x.Device)].Cause)
		if err != nil && x.State == client.AttachmentReady {
			all[i].State = client.AttachmentWaiting
			all[i].Error = err.Error()
		}
	}
	return append(all, c.Offers.Attachments()...)
}

// Offer implements control.Consumer.
func (c *Consumer) Offer(ctx context.Context, request client.OfferRequest) (client.OfferAnswer, error) {
	defer c.cluster.Changes.Notify()
	return c.Offers.Offer(ctx, request, control.CallerOf(ctx))
}

// Attach implements control.Consumer.
func (c *Consumer) Attach(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	defer c.cluster.Changes.Notify()
	if err := c.Attacher.WaitSetUp(ctx); err != nil { // just after startup, the attachment may exist without its symbolic link
		return client.Attachment{}, err
	}
	made, err := c.PortBook.AttachAt(spec, control.CallerOf(ctx))
	at, _ := netip.ParseAddrPort(made.Where) // a path has port 0
	if holder, isReserved := c.Offers.HolderOf(at.Port()); isReserved {
		found, _ := resolver.EvenIfAway(c.Resolver.Resolve(spec.Device))
		made.Note = cmp.Or(made.Note, holder.TakeoverNote(at.Port(), spec.Device, found))
	}
	c.terminals.Flush() // after a crash, the next process must know the link in order to remove it
	return made, control.APIError(err)
}

// AttachAtOwnPlace is like Attach for the agent's own user, but lets PortBook choose the port or the link.
func (c *Consumer) AttachAtOwnPlace(ctx context.Context, spec client.AttachmentSpec) (client.Attachment, error) {
	defer c.cluster.Changes.Notify()
	if err := c.Attacher.WaitSetUp(ctx); err != nil {
		return client.Attachment{}, err
	}
	made, err := c.PortBook.Attach(spec, control.Caller{User: system.User()})
	c.terminals.Flush()
	return made, control.APIError(err)
}

// Detach implements control.Consumer.
func (c *Consumer) Detach(ctx context.Context, id string) error {
	defer c.cluster.Changes.Notify()
	if esphome.IsOfferID(id) {
		return c.Offers.Withdraw(id, control.CallerOf(ctx))
	}
	c.PortBook.Save() // afterwards, nothing else says whose port it was
	before := c.AttachmentSet.List()
	if err := c.AttachmentSet.Detach(id, control.CallerOf(ctx)); err != nil {
		return control.APIError(err)
	}
	c.forgetWriter(before, id)
	return nil
}

// forgetWriter lets the program of a new attachment count as a listener again, if id was its device's last attachment.
func (c *Consumer) forgetWriter(all []client.Attachment, id string) {
	i := slices.IndexFunc(all, func(a client.Attachment) bool { return a.ID == id })
	if i >= 0 && !slices.ContainsFunc(all, func(a client.Attachment) bool { return a.ID != id && a.Device == all[i].Device }) {
		c.Resolver.Holds.SetWriter(all[i].Device, false)
	}
}

func (c *Consumer) saveTerminals(m attach.Memory) {
	c.terminals.Set(func(attach.Memory) (attach.Memory, bool) { return m, true })
}

// ESPHome implements control.Consumer.
func (c *Consumer) ESPHome() client.ESPHomeAnswer { return c.Offers.Answer() }

func (c *Consumer) observeAttachment(where, device string, config use.Config) use.Config {
	config.NodeIDs = c.nodeIDs.of(where, device)
	return c.Resolver.Holds.Apply(device, c.Waits.Observe(attachmentKey(where, device), config))
}

// ObserveProgram lets Waits track a program's use of a device. config comes from Uses, whose Resolve
// returns errors of the control API. Those errors lack the details that a problem report needs, so
// Waits is given the original errors of target.
func (c *Consumer) ObserveProgram(who control.Caller, device string, config use.Config) use.Config {
	config.Resolve = c.target
	config = c.Waits.Observe(waits.Key{Consumer: waits.User(who.User), Device: device}, config)
	observed := config.Resolve
	config.Resolve = func(ctx context.Context, query string) (use.Target, error) {
		target, err := observed(ctx, query)
		return target, control.APIError(err)
	}
	return config
}

func (c *Consumer) observeHomeAssistant(device string, config use.Config) use.Config {
	config.NodeIDs = c.nodeIDs.of("", device)
	config.Report = c.events.ReportConsumer
	return c.Waits.Observe(waits.Key{Consumer: waits.Consumer{Kind: waits.HomeAssistantConsumer}, Device: device}, config)
}

// AddIncident implements control.Consumer.
func (c *Consumer) AddIncident(ctx context.Context, i use.Incident) {
	who := control.CallerOf(ctx)
	c.events.ReportProgram(i, waits.User(who.User).String(), who.IsPrivileged())
}

// Problems returns the problems of attachments, offers and names.
func (c *Consumer) Problems() []problem.Problem {
	return slices.Concat(
		c.AttachmentSet.Problems(c.mesh.Self()),
		c.AttachmentSet.WithoutObsoleteNotes(c.Attacher.Diagnose(), c.Attacher.Statuses()),
		c.AttachmentSet.StrandedProblems(c.Waits),
		c.assistProblems(),
		c.Offers.Problems(),
		c.Resolver.Problems(),
	)
}

// assistProblems lists the attachments whose assist the owner has refused.
func (c *Consumer) assistProblems() (all []problem.Problem) {
	for _, x := range c.AttachmentSet.List() {
		switch {
		case x.State != client.AttachmentConnected || x.Assist != use.AssistRefused.String():
		case x.AssistReason != "":
			all = append(all, problem.New(problem.AttachmentNoAssist, "attachment "+x.Where, "the Zigbee assist is inactive: "+x.AssistReason))
		default:
			all = append(all, problem.Problem{
				Code:   problem.AttachmentNoAssist,
				Object: "attachment " + x.Where,
				Cause:  fmt.Sprintf("the Z-Wave assist is inactive, because %q is shared (busy: share)", x.Device),
				Next:   "remove busy: share from the device's rule, or the assist from the attachment",
			})
		}
	}
	return all
}

// Files returns the state files of the consumer.
func (c *Consumer) Files() []state.AnyFile {
	own := []state.AnyFile{c.terminals, c.nodeIDs.file}
	return slices.Concat(c.Resolver.Files(), own, c.PortBook.Files(), c.AttachmentSet.Files(), c.Offers.Files())
}
