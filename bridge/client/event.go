package client

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventStarted   EventKind = "started"   // this agent has started
	EventJoined    EventKind = "joined"    // a host is online for the first time
	EventLost      EventKind = "lost"      // a host no longer responds
	EventStopped   EventKind = "stopped"   // this agent or another host's agent was stopped
	EventBack      EventKind = "back"      // a host or device is available again, or a silent device sends again
	EventRemoved   EventKind = "removed"   // a host was removed from the cluster
	EventPath      EventKind = "path"      // the path to a host has changed
	EventPublished EventKind = "published" // a new device was published
	EventWithdrawn EventKind = "withdrawn" // a device is no longer published
	EventRenamed   EventKind = "renamed"   // a device got a new name on the same host
	EventReplaced  EventKind = "replaced"  // a name passed to another adapter on the same host
	EventUnplugged EventKind = "unplugged" // a device was unplugged
	EventFault     EventKind = "fault"     // a device cannot be opened
	EventSilent    EventKind = "silent"    // a device sends nothing, although its port is open
	EventMoved     EventKind = "moved"     // a device was moved to a different host
	EventTaken     EventKind = "taken"     // a program took a device from another program
	EventGap       EventKind = "gap"       // bytes of a device were lost
	EventConflict  EventKind = "conflict"  // several devices have one name
	EventCrashed   EventKind = "crashed"   // this agent did not stop cleanly: it crashed, or its host lost power
	EventOutage    EventKind = "outage"    // a program's data was interrupted for a while, without a hang-up
	EventHangup    EventKind = "hangup"    // a program was hung up or refused, or its session was abandoned
	EventReset     EventKind = "reset"     // a device was reset or replugged
	EventAssist    EventKind = "assist"    // an assist responded on behalf of a program or a device, or stopped doing so
	EventModbus    EventKind = "modbus"    // something happened on a Modbus bus
	EventProblem   EventKind = "problem"   // a problem began
	EventSolved    EventKind = "solved"    // a problem ended
	EventRepair    EventKind = "repair"    // an administrator made a repair in the web UI
)

// Event is a human-readable record of something that happened. It has an age instead of a timestamp,
// because the clocks of hosts differ.
type Event struct {
	Number uint64    `json:"number"` // increases with each event on one host
	Ago    Seconds   `json:"ago_s"`  // age of the last occurrence; a lower bound if the exact time is unknown
	Kind   EventKind `json:"kind"`
	Node   string    `json:"node,omitempty"` // the host concerned, or the owner of Device
	Device string    `json:"device,omitempty"`
	Text   string    `json:"text"`            // the object, the cause and, if Wrong is set, what to do
	Wrong  bool      `json:"wrong,omitempty"` // the event needs the user's attention
	Times  int       `json:"times,omitempty"` // number of occurrences, each less than a minute after the previous one; 0 means once

	Over Seconds `json:"over_s,omitempty"` // time from the first occurrence to the last
	// Within is set if the exact time is unknown: the event may be up to this much older than Ago. If
	// Undated is set, there is no upper bound on its age.
	Within  Seconds `json:"within_s,omitempty"`
	Undated bool    `json:"undated,omitempty"`
	Host    string  `json:"host,omitempty"` // host that recorded the event; set only in the events of one device

	Lasted    Seconds `json:"lasted_s,omitempty"`  // minimum duration of an outage or problem; the longest, if it was repeated
	Count     uint64  `json:"count,omitempty"`     // sum over all occurrences; for a gap, the upper bound of lost bytes, or 0 if unknown
	Direction string  `json:"direction,omitempty"` // direction of a gap: "to_device", "from_device" or "both"
	Consumer  string  `json:"consumer,omitempty"`  // the program's host, if the device's owner recorded the event
	Code      string  `json:"code,omitempty"`      // code of a problem
	Former    string  `json:"former,omitempty"`    // the old name of a renamed device
}

// Day holds the states of a device over the last 24 hours, in intervals of length Step, oldest first. The
// last interval is still in progress.
type Day struct {
	Step Seconds `json:"step_s"`
	// States has one of the letters below for each interval. If several applied during an interval, the
	// letter that is listed last wins.
	States string `json:"states"`
}

// The letters of Day.States.
const (
	DayUnknown = '?' // no agent has a record of that time
	DayIdle    = '-'
	DayInUse   = 'u'
	DayOutage  = 'o' // a program's data was interrupted, or the device was silent
	DayAway    = 'a' // the device was unplugged or faulty, or its owner was unreachable
)

// Traffic counts the bytes of a device since its owner published it.
type Traffic struct {
	FromDevice uint64 `json:"bytes_from_device"`
	ToDevice   uint64 `json:"bytes_to_device"`
	Gaps       int    `json:"gaps"`       // number of times that data was lost, in all sessions
	Lost       uint64 `json:"bytes_lost"` // upper bound of the bytes lost in gaps
}

// Hour counts the bytes of a device over the last hour, in intervals of length Step, oldest first. The
// last interval is still in progress.
type Hour struct {
	Step       Seconds  `json:"step_s"`
	FromDevice []uint32 `json:"bytes_from_device"`
	ToDevice   []uint32 `json:"bytes_to_device"`
}
