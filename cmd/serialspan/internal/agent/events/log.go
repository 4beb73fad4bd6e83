// Package events stores the journal of an agent in the state directory, and writes each new event to
// the log. It provides the clock and the file, which package journal does not have.
//
// The agent calls Start when it starts, passes in its view of the cluster regularly, and calls Stop
// when it ends. The only goroutine is that of the state.AppendFile.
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
	"github.com/serialspan/serialspan/cmd/internal/logrepeat"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/events/journal"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/state"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

const (
	// fileName includes the version of the record format.
	fileName = "events-v1"
	// maxSize limits the size of the file, in bytes. A full journal needs about 100 kB.
	maxSize = 512 << 10
)

// Config holds the arguments of Open. All fields except Clock are required.
type Config struct {
	Dir    string                       // the state directory
	Self   identity.NodeID              // this host's ID
	Name   string                       // this host's name
	NameOf func(identity.NodeID) string // returns a member's name; must not acquire a lock
	Clock  Clock                        // default: HostClock
	Logger *slog.Logger                 // receives each event
}

// Log is the journal of an agent. It is safe for concurrent use. Add events only through the methods of
// Log, because those of the embedded Journal do not store them.
type Log struct {
	*journal.Journal
	Gaps GapSeries

	config      Config
	file        *state.AppendFile
	startEvents []client.Event // the first events of this run, which Start logs and stores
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
		damage := problem.Problem{
			Code:   problem.StateDamaged,
			Object: "state file " + fileName,
			Cause:  "earlier events may be missing: " + err.Error(),
			Next:   "check the disk",
		}
		l.startEvents = append(l.startEvents, l.Journal.AddProblem(journal.Problem{Code: string(damage.Code), Text: damage.String()}, time.Now()))
	}
	l.SetClock(config.Clock.Wall(), nil, time.Now())
	return l
}

func (l *Log) path() string { return filepath.Join(l.config.Dir, fileName) }

// Start records that the agent has started, and waits until that is on disk.
func (l *Log) Start() {
	l.added(l.startEvents...)
	l.file.Flush()
}

// Stop records that the agent is ending, and waits until that is on disk. failure is nil if the agent
// was stopped normally.
func (l *Log) Stop(failure error) {
	l.Journal.Stop(failure, time.Now())
	l.file.Changed()
	l.file.Close()
}

// added logs and stores events that report a change. The log never merges these.
func (l *Log) added(events ...client.Event) {
	for _, e := range events {
		ctx := context.Background()
		if e.Wrong {
			ctx = logrepeat.WithUnique(ctx)
		}
		l.logAndStore(ctx, e, 0)
	}
}

// logAndStore logs and stores an event. ctx tells package logrepeat how to treat the line. lostBytes is the
// loss of this occurrence alone, whereas e.Count includes recent repeats.
func (l *Log) logAndStore(ctx context.Context, e client.Event, lostBytes uint64) {
	level := slog.LevelInfo
	if e.Wrong && e.Code == "" && !use.IncidentKind(e.Kind).IsKnown() { // problems and incidents already log their own warnings
		level = slog.LevelWarn
	}

	var subject slog.Attr // slog omits an empty attribute
	if e.Device != "" {
		subject = slog.String("device", e.Device)
	} else if e.Node != "" {
		subject = slog.String("node", e.Node)
	}

	var lost slog.Attr
	if lostBytes > 0 {
		lost = slog.Uint64("lost", lostBytes)
	}

	l.config.Logger.Log(ctx, level, "event", "event", string(e.Kind), "detail", e.Text, subject, lost)
	l.file.Changed()
}

// Update compares now with the view from the previous call, and adds an event for each change.
func (l *Log) Update(now journal.View) {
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

// ReportOwner adds the event for an incident on this host as owner. It implements
// publish.Config.Report.
func (l *Log) ReportOwner(i use.Incident) {
	if client.EventKind(i.Kind) == client.EventGap && i.Consumer == l.config.Self {
		return // the consumer reports it too
	}
	i.Owner = l.config.Self
	l.report(journal.Incident{Incident: i})
}

// ReportConsumer adds the event for an incident of a consumer inside the agent. It implements
// use.Config.Report.
func (l *Log) ReportConsumer(i use.Incident) {
	if i.Way == string(client.KindESPHome) {
		i.Program = "Home Assistant"
	}
	l.Gaps.add(i)
	l.report(journal.Incident{Incident: i})
}

// ReportProgram adds the event for an incident that a program has sent. The event names the user, as in
// "user 1000". If isTrusted is true, the program may supply a different name instead; the Kubernetes
// plugin uses this to name a pod.
func (l *Log) ReportProgram(i use.Incident, user string, isTrusted bool) {
	if i.Program == "" || !isTrusted {
		known := map[string]string{string(client.KindConsole): "the console", "monitor": "the monitor"}
		i.Program = cmp.Or(known[i.Way], "a program") + " of " + user
	}
	if !strings.Contains(i.Text[:min(len(i.Text), 100)], "{program}") {
		i.Text = "{program} reports: " + i.Text
	}
	l.Gaps.add(i)
	l.report(journal.Incident{Incident: i, Reporter: user, IsUntrusted: !isTrusted})
}

func (l *Log) report(i journal.Incident) {
	i.Node = l.nameOf(i.Owner)
	i.ConsumerNode = l.nameOf(i.Consumer)

	for _, e := range l.AddIncident(i, time.Now()) {
		id := strings.Join([]string{string(e.Kind), e.Device, e.Node, e.Consumer, i.Reporter, i.Program}, "\x00")
		cause := i.Text // unlike e.Text, it has placeholders for the numbers that vary

		isUnresolvedOutage := e.Kind == client.EventOutage && e.Wrong // other outage events announce a recovery
		switch {
		case e.Kind == client.EventHangup, isUnresolvedOutage:
			l.logAndStore(logrepeat.WithFault(context.Background(), id, cause), e, 0)
		case e.Kind == client.EventGap:
			// One attempt can lose bytes in several ways, so each way is counted separately.
			l.logAndStore(logrepeat.WithFault(context.Background(), id+"\x00"+cause, ""), e, i.Count)
		default:
			l.added(e)
		}
	}
}

// nameOf returns the name of a member, or "" for the zero ID.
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

// addProblem adds the event for a problem. The event's device and host come from the first of the
// problem's subjects that names one, or else from its object.
func (l *Log) addProblem(p problem.Problem, text string, lasted time.Duration) {
	if p.Code == problem.AgentStrangeJoins {
		return // a host outside the cluster must not be able to cause disk writes
	}

	e := journal.Problem{Code: string(p.Code), Object: p.Object, Text: text, Lasted: lasted}
	for _, subject := range slices.Concat([]problem.Subject{p.Subject}, p.DependsOn, []problem.Subject{problem.Subject(p.Object)}) {
		words := strings.Fields(string(subject)) // a subject may end in another subject, as in "connection to node ID"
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

// Problems returns a problem if the file cannot be written, and a note for each device with recent
// faults.
func (l *Log) Problems() (all []problem.Problem) {
	all = l.file.Stuck()
	if err := l.file.Err(); err != nil {
		all = append(all, problem.Problem{
			Code:   problem.StateNotWritten,
			Object: "state directory",
			Cause:  "the latest events will be lost on restart: " + err.Error(),
			Next:   "free up space or repair the disk",
		})
	}
	for _, t := range l.Recent(time.Now()) {
		all = append(all, problem.Problem{
			Code: problem.NoteRecentEvents, Object: "device " + t.Device, Cause: "it had " + t.Text + " recently",
			Next: "see: serialspan events " + naming.ShellWord(t.Device),
		})
	}
	return all
}
