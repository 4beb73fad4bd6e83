package agent

import (
	"context"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/control"
)

const (
	// eventGap is the least time between two looks for events.
	eventGap = time.Second
	// eventPoll is how often it looks for events without a signal, such as a path that has lasted.
	eventPoll = 10 * time.Second
)

// openEvents reads the stored events.
func (a *Agent) openEvents() {
	a.events = events.Open(events.Config{
		Dir: a.store.Dir(), Self: a.mesh.Self(), Name: a.options.Config.Node.Name, NameOf: a.nameOf, Clock: a.options.Clock, Logger: a.log,
	})
}

// followEvents looks for events until ctx is done.
func (a *Agent) followEvents(ctx context.Context) {
	changes, stop := a.changes.watch()
	defer stop()
	poll := time.NewTicker(eventPoll)
	defer poll.Stop()
	pause := rest{factor: 99, most: eventPoll} // a hundredth of a core
	for {
		began := time.Now()
		a.events.Look(a.look())
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(eventGap, pause.after(time.Since(began)))):
		}
		select {
		case <-ctx.Done():
			return
		case <-changes:
		case <-poll.C:
		}
	}
}

func (a *Agent) look() journal.View {
	held := map[string]bool{}
	for _, s := range a.publisher.Sessions() {
		held[s.Device] = held[s.Device] || !s.Connected
	}
	return journal.View{Starting: a.IsStarting(), Nodes: a.Nodes(), Devices: a.registry.Devices(), Traffic: a.Traffic(), Held: held}
}

// Traffic returns the byte counts of this node's devices, by name.
func (a *Agent) Traffic() map[string]client.Traffic {
	all := map[string]client.Traffic{}
	for name, t := range a.publisher.Totals() {
		all[name] = client.Traffic(t)
	}
	return all
}

// Events implements control.Agent.
func (a *Agent) Events(after uint64) []client.Event { return a.events.Events(after, time.Now()) }

// AddIncident implements control.Agent.
func (a *Agent) AddIncident(ctx context.Context, i use.Incident) {
	who := control.CallerOf(ctx)
	a.events.ReportProgram(i, fmt.Sprint(userConsumer, who.User), who.Governs())
}
