package client

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventStarted   EventKind = "started"   // this agent has started
	EventJoined    EventKind = "joined"    // a node is online for the first time
	EventLost      EventKind = "lost"      // a node does not answer any more
	EventStopped   EventKind = "stopped"   // a node's agent was stopped, or this one
	EventBack      EventKind = "back"      // a node or a device is there again, or a silent device sends again
	EventRemoved   EventKind = "removed"   // a node was removed from the cluster
	EventPath      EventKind = "path"      // the path to a node has changed
	EventPublished EventKind = "published" // a new device
	EventWithdrawn EventKind = "withdrawn" // a device is not published any more
	EventRenamed   EventKind = "renamed"   // a device has another name at the same node
	EventUnplugged EventKind = "unplugged" //
	EventFault     EventKind = "fault"     // a device cannot be opened
	EventSilent    EventKind = "silent"    // a device sends nothing, although its port is open
	EventMoved     EventKind = "moved"     // a device is plugged in at another node
	EventTaken     EventKind = "taken"     // a program took a device from another
	EventGap       EventKind = "gap"       // bytes of a device were lost
	EventConflict  EventKind = "conflict"  // several devices have one name
	EventCrashed   EventKind = "crashed"   // this agent ended without stopping: it crashed, or its host lost power
	EventOutage    EventKind = "outage"    // a program's bytes did not flow for a time, and it was not hung up
	EventHangup    EventKind = "hangup"    // a program was hung up or refused, or its session was given up
	EventReset     EventKind = "reset"     // a device was reset or replugged
	EventAssist    EventKind = "assist"    // an assist has answered for a program or a device, or has stopped doing so
	EventModbus    EventKind = "modbus"    // something happened on a Modbus bus
	EventProblem   EventKind = "problem"   // a problem began
	EventSolved    EventKind = "solved"    // a problem ended
	EventRepair    EventKind = "repair"    // an administrator made a repair in the web UI
)

// Event is something that happened, described for people. It has an age instead of a time, because
// clocks of machines differ.
type Event struct {
	Number uint64    `json:"number"` // grows with each event of one host
	Ago    Seconds   `json:"ago_s"`  // of its last repeat; the least possible, if the time is not known
	Kind   EventKind `json:"kind"`
	Node   string    `json:"node,omitempty"`   // the node, or that of the device
	Device string    `json:"device,omitempty"` //
	Text   string    `json:"text"`             // with the object, the cause and, if Wrong, what to do
	Wrong  bool      `json:"wrong,omitempty"`  // a person should do something about it
	Times  int       `json:"times,omitempty"`  // how often it happened, with less than a minute in between; 0: once

	Over Seconds `json:"over_s,omitempty"` // the time from the first repeat to the last
	// Within says that the time is not known: the event may be this much older than Ago. With Undated it
	// may be any time older.
	Within  Seconds `json:"within_s,omitempty"`
	Undated bool    `json:"undated,omitempty"`
	Host    string  `json:"host,omitempty"` // that has noted it; only among the events of one device

	Lasted    Seconds `json:"lasted_s,omitempty"`  // of an outage or a problem; the longest of the repeats
	Count     uint64  `json:"count,omitempty"`     // of all repeats; for a gap the most bytes, 0 if that is not known
	Direction string  `json:"direction,omitempty"` // of a gap: "to_device", "from_device" or "both"
	Consumer  string  `json:"consumer,omitempty"`  // the program's node, if the device's node has noted it
	Code      string  `json:"code,omitempty"`      // of a problem
	Former    string  `json:"former,omitempty"`    // the old name of a renamed device
}

// Day has the states of a device in the last 24 hours, in steps, the oldest first. The last step is not
// over yet.
type Day struct {
	Step Seconds `json:"step_s"`
	// States has one of the letters below for each step: the last of them that applied at some time in it.
	States string `json:"states"`
}

// The letters of Day.States.
const (
	DayUnknown = '?' // no agent has a record of that time
	DayIdle    = '-'
	DayInUse   = 'u'
	DayOutage  = 'o' // a program's bytes did not flow, or the device was silent
	DayAway    = 'a' // unplugged, in fault, or its node was out of reach
)

// Traffic counts the bytes of a device since its node published it.
type Traffic struct {
	FromDevice uint64 `json:"bytes_from_device"`
	ToDevice   uint64 `json:"bytes_to_device"`
	Gaps       int    `json:"gaps"`       // how often bytes were lost, in all its sessions
	Lost       uint64 `json:"bytes_lost"` // in the gaps, at most
}

// Hour counts the bytes of a device in the last hour, in steps, the oldest first. The last step is
// not over yet.
type Hour struct {
	Step       Seconds  `json:"step_s"`
	FromDevice []uint32 `json:"bytes_from_device"`
	ToDevice   []uint32 `json:"bytes_to_device"`
}
