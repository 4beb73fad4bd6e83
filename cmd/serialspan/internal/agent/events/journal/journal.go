// Package journal keeps the events of one host. It has no clock, no file and no goroutine: the caller
// passes in the time, and stores the records (stored.go).
//
// Events come from three sources. The bridge reports what has happened to programs. The agent reports
// problems as they begin and end. And Update compares the current state of hosts and devices with the
// previous state.
//
// A run is the time from a start of the agent to its end. Each event has a run, a monotonic time within
// that run, and a number. Events are ordered only by their numbers. The wall clock is used only to show
// how long ago an earlier run was (runs.go).
//
// The journal keeps 500 events. Each belongs to a group, such as the events of one device, or those of
// the other members. When the journal is full, an event of the largest group is evicted, so a flood in
// one group does not evict the events of the others (keep.go).
//
// For each device, the journal also keeps the states of the last 24 hours (day.go). For this host's
// devices it keeps the byte counts of the last hour (hour.go), which are not stored. When a device is
// renamed, all of this moves to the new name (renames.go).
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
	// If an event happens again within repeatWindow, its count is increased instead of adding a new
	// event.
	repeatWindow = time.Minute
)

// Host describes the host that a journal belongs to, at the time when its agent starts.
type Host struct {
	ID   identity.NodeID
	Name string
	// Boot is an ID that changes with each boot of the kernel, or empty if it is not known. Uptime is
	// the time since that boot.
	Boot   string
	Uptime time.Duration
}

// View is the state that an agent sees at one moment.
type View struct {
	Nodes    []client.Node
	Devices  []registry.Status
	Traffic  map[string]client.Traffic // the byte counts of this host's devices, by name
	Held     map[string]bool           // this host's devices that have a session without a stream
	Starting bool                      // the agent has not heard from the other members yet

	// LastUsable holds the last usable state of each device that is away or faulty. It reveals the
	// failure of a device that has both appeared and failed since the previous update.
	LastUsable []registry.Status
}

// Journal keeps events. It is safe for concurrent use.
type Journal struct {
	host  Host
	began time.Time // the start of the current run

	mu       sync.Mutex
	number   uint64   // the number of the last event
	stored   uint64   // the number of the last event that was stored
	lastRun  uint64   // the highest number of any stored run, including dropped runs
	entries  []*entry // ordered by number
	runs     runs
	days     days
	hours    map[string]*hour // for this host's devices, by name
	holders  nameHolders
	adapters adapters
	previous snapshot
}

// New returns an empty journal whose current run begins at the given time. Call Restore for the stored
// records, and then Start.
func New(host Host, at time.Time) *Journal {
	return &Journal{
		host:     host,
		began:    at,
		hours:    map[string]*hour{},
		holders:  nameHolders{},
		adapters: adapters{},
		previous: snapshot{self: host.Name, selfID: host.ID},
	}
}

// Start adds the current run, with its start event. If the previous run did not stop cleanly, it first
// adds a crash event.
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

// Stop adds the last event of the run. failure is the error that made the agent exit, or nil if it was
// stopped normally.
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

// Update compares now with the view from the previous call, and returns the events for the changes.
// After a rename event, the stored records are out of date, and the caller must replace them with
// AllRecords.
func (j *Journal) Update(now View, at time.Time) (added []client.Event) {
	j.mu.Lock()
	defer j.mu.Unlock()
	renames := j.applyRenames(now)
	replacements := j.adapters.detectReplacements(now.Devices)
	j.recordTraffic(now, at)
	j.markStates(now, at)
	for _, e := range slices.Concat(renames, j.previous.compare(now, at), replacements) {
		next := entry{Kind: e.Kind, Node: e.Node, Device: e.Device, Former: e.Former, Text: e.Text, Wrong: e.Wrong, Group: membersGroup, IsPublic: true}
		next.Shortest = min(time.Duration(e.Within), maxAge)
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
	present.Last = max(present.Last, at.Sub(j.began)) // callers read the clock before they acquire mu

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

// Events returns the events whose number is greater than after, oldest first.
func (j *Journal) Events(after uint64, now time.Time) []client.Event {
	return j.list(now, func(e *entry) bool { return e.Number > after })
}

// list returns the events for which isChosen is true, with their ages. mu is held while isChosen runs.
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
		if event.Undated {
			event.Within = 0
		} else {
			event.Within += client.Seconds(s.latest - s.earliest)
		}
		events = append(events, event)
	}
	return events
}

// snapshot is the state of hosts and devices at the previous update.
type snapshot struct {
	self              string // this host's name
	selfID            identity.NodeID
	began             time.Time // the time of the first update; zero before it
	nodes             map[identity.NodeID]*node
	devices           map[place]registry.Status             // each device as it was when its owner was last online
	changedAt         map[place]time.Time                   // when the latest version of each device arrived
	sticks            map[registry.Hardware]identity.NodeID // the host on which each stick is, or was last, plugged in
	unconfirmedFaults map[place]bool                        // faults that are reported only if the next update sees them too
	conflicts         map[string]bool                       // names that several devices share

	activeHosts map[[2]string]registry.Status // the last active host of each gateway with standby, by name and address

	hasOwnList bool // an earlier update had all the devices with which this host started
}

// place identifies a device by its owner and name.
type place struct {
	owner identity.NodeID
	name  string
}

// compare returns the events for the changes since the previous call.
func (s *snapshot) compare(now View, at time.Time) []client.Event {
	if s.began.IsZero() {
		s.began = at
		s.nodes = map[identity.NodeID]*node{}
		s.devices = map[place]registry.Status{}
		s.changedAt = map[place]time.Time{}
	}
	events := slices.Concat(s.compareNodes(now, at), s.compareDevices(now, at), s.compareNames(now))
	s.hasOwnList = !now.Starting
	return events
}
