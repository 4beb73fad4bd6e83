// Package journal has the events of one host. It has no clock, no file and no goroutine: the caller
// passes in the time, and stores the records (stored.go).
//
// Events come from three sources. The bridge reports what has happened to programs. The agent reports
// problems that begin and end. And Look compares the present state of nodes and devices with the one
// before.
//
// A run is the time from a start of the agent to its end. An event has its run, its monotonic time in
// that run, and a number. The numbers alone order the events. The wall clock only helps to show how long
// ago an earlier run was (runs.go).
//
// The journal keeps 500 events. Each belongs to a group, such as one device or the other members. The
// largest group loses an event first, so a flood in one group pushes out no other (keep.go).
//
// For each device it also keeps the states of the last day (day.go). For those of this node it keeps the
// number of bytes in the last hour (hour.go), which is not stored. All of that follows a device to a new name
// (renames.go).
package journal

import (
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	maxEvents = 500
	// repeatWindow: if an event happens again so soon, its count goes up, and no new one is added.
	repeatWindow = time.Minute
)

// Host is the host of a journal, at the start of its agent.
type Host struct {
	ID   identity.NodeID
	Name string
	// Boot differs with each start of the kernel; empty: not known. Uptime is the time since that start.
	Boot   string
	Uptime time.Duration
}

// View is the state that an agent sees at one moment.
type View struct {
	Nodes    []client.Node
	Devices  []registry.Status
	Traffic  map[string]client.Traffic // of this node's devices, by name
	Held     map[string]bool           // those of them that have a session without a stream
	Starting bool                      // the agent has not heard its members yet

	// LastUsable has the last usable state of each device that is away or faulty. It shows the failure of a
	// device that has both appeared and failed since the last look.
	LastUsable []registry.Status
}

// Journal keeps events. It is safe for concurrent use.
type Journal struct {
	host  Host
	began time.Time // of the present run

	mu       sync.Mutex
	number   uint64   // of the last event
	stored   uint64   // of the last event that is stored
	lastRun  uint64   // the highest number of a stored run, also of one that was dropped
	entries  []*entry // by number
	runs     runs
	days     days
	hours    map[string]*hour // by device of this node
	holders  nameHolders
	previous snapshot
}

// New returns an empty journal, whose present run begins at this time. Call Restore for the stored
// records, and then Start.
func New(host Host, at time.Time) *Journal {
	return &Journal{host: host, began: at, hours: map[string]*hour{}, holders: nameHolders{}, previous: snapshot{self: host.Name, selfID: host.ID}}
}

// Start adds the present run with its first event. If the run before it has not stopped, an event says so.
func (j *Journal) Start() (added []client.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.dropOrphans()
	now := run{Number: j.lastRun + 1, Node: j.host.ID, Boot: j.host.Boot, Uptime: j.host.Uptime}
	var before *run
	if len(j.runs) > 0 {
		before = j.runs.current()
	}
	j.runs = append(j.runs, &now)
	name := j.host.Name
	if before != nil && !before.HasStopped {
		crash := entry{Kind: client.EventCrashed, Node: name, Wrong: true, Group: agentGroup, IsBeforeRun: true}
		switch {
		case before.Boot == "" || now.Boot == "":
			crash.Text = "the agent on " + name + " crashed, or its host lost power"
		case before.Boot == now.Boot:
			crash.Text = "the agent on " + name + " crashed or was killed; its log may say why"
		default:
			crash.Text = name + " lost power, crashed or was reset; check its power supply"
		}
		added = append(added, j.add(crash, j.began))
	}
	return append(added, j.add(entry{Kind: client.EventStarted, Node: name, Text: "the agent on " + name + " started", Group: agentGroup}, j.began))
}

// Stop adds the last event of the run. failure is why the agent ends by itself; nil: it was stopped.
func (j *Journal) Stop(failure error, at time.Time) {
	j.mu.Lock()
	defer j.mu.Unlock()
	e := entry{Kind: client.EventStopped, Node: j.host.Name, Text: "the agent on " + j.host.Name + " was stopped", Group: agentGroup}
	if failure != nil {
		e.Text = "the agent on " + j.host.Name + " exited with an error: " + failure.Error()
		e.Wrong = true
	}
	j.add(e, at)
	j.runs.current().HasStopped = true
}

// Update compares now with the state of the last call, and returns the events in between. After
// an event of a rename, earlier records are out of date: store AllRecords in their place.
func (j *Journal) Update(now View, at time.Time) (added []client.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	renames := j.applyRenames(now)
	j.recordTraffic(now, at)
	j.markStates(now, at)
	for _, e := range append(renames, j.previous.compare(now, at)...) {
		next := entry{Kind: e.Kind, Node: e.Node, Device: e.Device, Former: e.Former, Text: e.Text, Wrong: e.Wrong, Group: membersGroup, IsPublic: true}
		if e.Node == j.host.Name && e.Device != "" {
			next.Group = deviceGroup(e.Device)
		}
		added = append(added, j.add(next, at))
	}
	return added
}

// add adds an event, or counts it as a repeat. mu is held.
func (j *Journal) add(e entry, at time.Time) client.Event {
	e.truncate()
	present := j.runs.current()
	present.Last = max(present.Last, at.Sub(j.began)) // callers read the clock before they get mu
	j.number++
	e.ID = j.number
	e.Number = j.number
	e.Run = present.Number
	e.First = present.Last
	e.At = present.Last
	e.Times = 1
	for i, before := range slices.Backward(j.entries) {
		if before.Run != e.Run || e.At-before.At >= repeatWindow {
			break
		}
		if e.isRepeatOf(before) {
			e.mergeRepeat(before)
			j.entries = slices.Delete(j.entries, i, i+1)
			break
		}
	}
	j.insert(&e)
	return e.event()
}

// Events returns the events after the one with a number, the oldest first.
func (j *Journal) Events(after uint64, now time.Time) []client.Event {
	return j.list(now, func(e *entry) bool { return e.Number > after })
}

// list returns the chosen events with their ages. mu is held while isChosen runs.
func (j *Journal) list(now time.Time, isChosen func(*entry) bool) []client.Event {
	j.mu.Lock()
	defer j.mu.Unlock()
	events, elapsed := []client.Event{}, now.Sub(j.began)
	var starts map[uint64]start
	for _, e := range j.entries {
		if !isChosen(e) {
			continue
		}
		if starts == nil {
			starts = j.runs.startTimes()
		}
		s, event := starts[e.Run], e.event()
		if e.IsBeforeRun {
			s.earliest = s.lastBefore
		}
		event.Ago = client.Seconds(max(0, elapsed-s.latest-e.At))
		event.Undated = s.earliest == never
		if !event.Undated {
			event.Within = client.Seconds(s.latest - s.earliest)
		}
		events = append(events, event)
	}
	return events
}

// snapshot is the state at the last look.
type snapshot struct {
	self              string // this node's name
	selfID            identity.NodeID
	began             time.Time // zero: there was no look yet
	nodes             map[identity.NodeID]*node
	devices           map[place]registry.Status             // as they were when their owners were last online
	sticks            map[registry.Hardware]identity.NodeID // where each is plugged in, or was
	unconfirmedFaults map[place]bool                        // faults that count if the next look sees them too
	conflicts         map[string]bool                       // names that several devices have

	activeHosts map[[2]string]registry.Status // the last host of each gateway with standby, by name and address

	hasOwnList bool // an earlier look had all the devices with which this node started
}

// place is where a device is.
type place struct {
	owner identity.NodeID
	name  string
}

// compare returns what happened since the last call.
func (s *snapshot) compare(now View, at time.Time) []client.Event {
	if s.began.IsZero() {
		s.began = at
		s.nodes = map[identity.NodeID]*node{}
		s.devices = map[place]registry.Status{}
	}
	events := slices.Concat(s.compareNodes(now, at), s.compareDevices(now, at), s.compareNames(now))
	s.hasOwnList = !now.Starting
	return events
}
