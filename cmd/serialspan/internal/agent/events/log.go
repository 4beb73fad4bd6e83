// Package events keeps the journal of an agent in the state directory, and writes each new event to
// the log. It is the journal's clock and its file.
//
// The agent calls Start when it runs, Look regularly, and Stop at its end. The only goroutine is that
// of its state.AppendFile.
package events

import (
	"cmp"
	"context"
	"iter"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// fileName has the version of the records.
	fileName = "events-v1"
	// maxSize bounds the file, in bytes. A full journal has about 100 kB.
	maxSize = 512 << 10
)

// Config has the arguments of Open. All fields but Clock are required.
type Config struct {
	Dir    string                       // the state directory
	Self   identity.NodeID              // this node
	Name   string                       // its name
	NameOf func(identity.NodeID) string // of a member; it must take no lock
	Clock  Clock                        // default: this host's
	Logger *slog.Logger                 // gets each event
}

// Log is the journal of an agent. It is safe for concurrent use. Add events only through its own
// methods, which store them.
type Log struct {
	*journal.Journal
	config      Config
	file        *state.AppendFile
	startEvents []client.Event // of this run, for Start
}

// Open reads the stored events. It writes nothing.
func Open(config Config) *Log {
	config.Clock = cmp.Or[Clock](config.Clock, HostClock{})
	boot, uptime := config.Clock.Boot()
	l := &Log{config: config, Journal: journal.New(journal.Host{ID: config.Self, Name: config.Name, Boot: boot, Uptime: uptime}, time.Now())}
	var err, unread error
	l.file, err = state.OpenAppendFile(state.AppendConfig{
		Path: l.path(), MaxSize: maxSize,
		New: func() iter.Seq[[]byte] { return slices.Values(l.NewRecords(time.Now())) },
		All: func() iter.Seq[[]byte] { return slices.Values(l.AllRecords(time.Now())) },
	}, func(record []byte) { unread = cmp.Or(unread, l.Restore(record)) })
	l.startEvents = l.Journal.Start()
	if err = cmp.Or(err, unread); err != nil {
		damage := problem.Newf(problem.StateDamaged, "state file "+fileName, "earlier events may be missing: %v; check the disk", err)
		l.startEvents = append(l.startEvents, l.Journal.AddProblem(journal.Problem{Code: string(damage.Code), Text: damage.String()}, time.Now()))
	}
	l.SetClock(config.Clock.Wall(), nil, time.Now())
	return l
}

func (l *Log) path() string { return filepath.Join(l.config.Dir, fileName) }

// Start stores that the agent has started, and waits for the disk.
func (l *Log) Start() {
	l.added(l.startEvents...)
	l.file.Flush()
}

// Stop stores that the agent ends, and waits for the disk. failure is nil if it was stopped.
func (l *Log) Stop(failure error) {
	l.Journal.Stop(failure, time.Now())
	l.file.Changed()
	l.file.Close()
}

// added logs and stores events.
func (l *Log) added(events ...client.Event) {
	for _, e := range events {
		level := slog.LevelInfo
		if e.Wrong && e.Code == "" && !use.IncidentKind(e.Kind).IsKnown() { // the others have their own warnings
			level = slog.LevelWarn
		}
		l.config.Logger.Log(context.Background(), level, "event", "event", string(e.Kind), "detail", e.Text)
		l.file.Changed()
	}
}

// Look adds the events since the last look.
func (l *Log) Look(now journal.View) {
	var skews []time.Duration
	for _, n := range now.Nodes {
		if n.Skew != nil {
			skews = append(skews, time.Duration(*n.Skew))
		}
	}
	if l.SetClock(l.config.Clock.Wall(), skews, time.Now()) {
		l.file.Changed()
	}
	added := l.Journal.Update(now, time.Now())
	if slices.ContainsFunc(added, func(e client.Event) bool { return e.Kind == client.EventRenamed }) {
		l.file.Rewrite()
	}
	l.added(added...)
}

// ReportOwner is publish.Config.Report.
func (l *Log) ReportOwner(i use.Incident) {
	if client.EventKind(i.Kind) == client.EventGap && i.Consumer == l.config.Self {
		return // the consumer reports it too
	}
	i.Owner = l.config.Self
	l.report(journal.Incident{Incident: i})
}

// ReportConsumer is use.Config.Report, for the uses in the agent.
func (l *Log) ReportConsumer(i use.Incident) {
	if i.Way == string(client.KindESPHome) {
		i.Program = "Home Assistant"
	}
	l.report(journal.Incident{Incident: i})
}

// ReportProgram takes an incident that a program has sent. Its event names the user, "user 1000". With
// isTrusted, the program may name another in its place, as the Kubernetes plugin names a pod.
func (l *Log) ReportProgram(i use.Incident, user string, isTrusted bool) {
	if i.Program == "" || !isTrusted {
		known := map[string]string{string(client.KindConsole): "the console", "monitor": "the monitor"}
		i.Program = cmp.Or(known[i.Way], "a program") + " of " + user
	}
	if !strings.Contains(i.Text[:min(len(i.Text), 100)], "{program}") {
		i.Text = "{program} reports: " + i.Text
	}
	l.report(journal.Incident{Incident: i, Reporter: user, IsUntrusted: !isTrusted})
}

func (l *Log) report(i journal.Incident) {
	i.Node = l.nameOf(i.Owner)
	i.ConsumerNode = l.nameOf(i.Consumer)
	l.added(l.AddIncident(i, time.Now())...)
}

// nameOf returns "" for the zero ID.
func (l *Log) nameOf(id identity.NodeID) string {
	switch {
	case id.IsZero():
		return ""
	case id == l.config.Self:
		return l.config.Name
	}
	return l.config.NameOf(id)
}

// ProblemBegan adds the event for a new problem.
func (l *Log) ProblemBegan(p problem.Problem) { l.addProblem(p, p.String(), 0) }

// ProblemEnded adds the event for a problem that is gone.
func (l *Log) ProblemEnded(p problem.Problem, lasted time.Duration) {
	p.Hides = nil
	l.addProblem(p, p.Summary(), max(lasted, 1))
}

// addProblem takes the event's device and node from the first of the problem's subjects that names one,
// or else from its object.
func (l *Log) addProblem(p problem.Problem, text string, lasted time.Duration) {
	if p.Code == problem.AgentStrangeJoins {
		return // a stranger must not cause writes
	}
	e := journal.Problem{Code: string(p.Code), Object: p.Object, Text: text, Lasted: lasted}
	for _, subject := range slices.Concat([]problem.Subject{p.Subject}, p.DependsOn, []problem.Subject{problem.Subject(p.Object)}) {
		words := strings.Fields(string(subject)) // it may end in another subject: "connection to node ID"
		if len(words) < 2 {
			continue
		}
		kind, node := words[len(words)-2], words[len(words)-1]
		if kind == "device" && e.Device == "" {
			e.Device, node, _ = strings.Cut(strings.Trim(node, `"`), "@")
		}
		if id, err := identity.ParseNodeID(node); err == nil && e.Node == "" {
			e.Node = l.nameOf(id)
		} else if kind == "host" && e.Node == "" {
			e.Node = node
		}
	}
	l.added(l.AddProblem(e, time.Now()))
}

// ReportRepair adds the event for a repair in the web UI.
func (l *Log) ReportRepair(node, device, text string) {
	l.added(l.AddRepair(node, device, text, time.Now()))
}

// Retry repeats a write that has failed.
func (l *Log) Retry() { l.file.Retry() }

// Problems says that the file cannot be written, and has a note for each device with recent faults.
func (l *Log) Problems() (all []problem.Problem) {
	all = l.file.Stuck()
	if err := l.file.Err(); err != nil {
		all = append(all, problem.Newf(problem.StateNotWritten, "state directory", "the latest events will be lost on restart: %v; free up space or repair the disk", err))
	}
	for _, t := range l.Recent(time.Now()) {
		all = append(all, problem.Problem{
			Code: problem.NoteRecentEvents, Object: "device " + t.Device, Cause: "it had " + t.Text + " recently",
			Next: "see: serialspan events " + naming.ShellWord(t.Device),
		})
	}
	return all
}
