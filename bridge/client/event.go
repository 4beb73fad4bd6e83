package client

// EventKind is the kind of an Event.
type EventKind string

// The kinds of events.
const (
	EventStarted   EventKind = "started"   // this agent has started
	EventJoined    EventKind = "joined"    // a node is online for the first time
	EventLost      EventKind = "lost"      // a node does not answer any more
	EventStopped   EventKind = "stopped"   // a node's agent was stopped
	EventBack      EventKind = "back"      // a node or a device is there again, or a silent device sends again
	EventRemoved   EventKind = "removed"   // a node was removed from the cluster
	EventPath      EventKind = "path"      // the path to a node has changed
	EventPublished EventKind = "published" // a new device
	EventWithdrawn EventKind = "withdrawn" // a device is not published any more
	EventUnplugged EventKind = "unplugged" //
	EventFault     EventKind = "fault"     // a device cannot be opened
	EventSilent    EventKind = "silent"    // a device sends nothing, although its port is open
	EventMoved     EventKind = "moved"     // a device is plugged in at another node
	EventTaken     EventKind = "taken"     // a node took a device from another
	EventGap       EventKind = "gap"       // bytes of a device were lost
	EventConflict  EventKind = "conflict"  // several devices have one name
)

// Event is something that happened, described for people. It has an age instead of a time, because
// clocks of machines differ.
type Event struct {
	Number uint64    `json:"number"` // grows with each event, and begins again when the agent starts
	Ago    Seconds   `json:"ago_s"`
	Kind   EventKind `json:"kind"`
	Node   string    `json:"node,omitempty"`   // the node, or that of the device
	Device string    `json:"device,omitempty"` //
	Text   string    `json:"text"`             // with the object, the cause and, if Wrong, what to do
	Wrong  bool      `json:"wrong,omitempty"`  // a person should do something about it
	Times  int       `json:"times,omitempty"`  // how often it happened, with less than a minute in between; 0: once
}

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
