package agent

import (
	"context"
	"log/slog"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/journal"
)

const (
	// eventGap is the least time between two looks for events.
	eventGap = time.Second
	// eventPoll is how often it looks for events without a signal, such as lost bytes.
	eventPoll = 10 * time.Second
)

// followEvents finds events and writes them to the log, until ctx is done.
func (a *Agent) followEvents(ctx context.Context) {
	changes, stop := a.changes.watch()
	defer stop()
	poll := time.NewTicker(eventPoll)
	defer poll.Stop()
	for {
		began := time.Now()
		for _, e := range a.journal.Look(a.look(), began) {
			level := slog.LevelInfo
			if e.Wrong {
				level = slog.LevelWarn
			}
			a.log.Log(ctx, level, "event", "event", string(e.Kind), "detail", e.Text)
		}
		select {
		case <-ctx.Done():
			return
		case <-time.After(max(eventGap, 99*time.Since(began))): // a hundredth of a core at most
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
	return journal.View{
		Self: a.options.Config.Node.Name, Nodes: a.Nodes(), Devices: a.registry.Devices(), Attachments: a.wanted.List(), Traffic: a.Traffic(),
	}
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
func (a *Agent) Events(after uint64) []client.Event { return a.journal.Events(after, time.Now()) }
