package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// pathSettleTime is how long a new path must last before it produces an event. Several paths are
	// tried after the first contact, and after an outage.
	pathSettleTime = 5 * time.Second
	// If the same thing happens to manyNodes or more hosts in one update, their events are combined
	// into one.
	manyNodes = 6
)

// node is the state of a member at the previous update.
type node struct {
	name     string
	online   bool
	since    time.Time // when online last changed
	removed  bool
	hasLeft  bool
	reported string // the path that was last reported, or the first one that settled
	path     string // the current path
	pathAt   time.Time

	isCut    bool      // the member has been online, and cannot be reached now
	cutFrom  time.Time // when it was last heard before its latest interruption; zero if there was none
	cutUntil time.Time // the last update during that interruption
}

func (s *snapshot) compareNodes(now View, at time.Time) (events []client.Event) {
	present := map[identity.NodeID]bool{}
	for _, n := range now.Nodes {
		present[n.ID] = true
		if n.Self {
			continue
		}

		before := s.nodes[n.ID]
		if before == nil {
			before = &node{removed: s.began.Equal(at) && n.State == client.NodeRemoved}
			s.nodes[n.ID] = before
		}
		before.name = n.Name

		if e, ok := before.compare(n, at); ok {
			if e.Wrong {
				e.Text = s.withDevices(e.Text, n.ID)
			}
			events = append(events, e)
		}
		if e, ok := before.comparePath(n, at); ok {
			events = append(events, e)
		}
		before.trackContact(n, at)
	}

	maps.DeleteFunc(s.nodes, func(id identity.NodeID, _ *node) bool { return !present[id] })
	return combineMassEvents(events)
}

// compare returns an event if a member has come online, gone offline or been removed.
func (b *node) compare(n client.Node, at time.Time) (e client.Event, ok bool) {
	online := n.State == client.NodeAlive || n.State == client.NodeSilent
	if n.Uncertain { // only the hub is known to have failed
		online = b.online
	}
	removed := n.State == client.NodeRemoved
	hasLeft := n.State == client.NodeLeft
	// This agent has received data from the member, so the member was online between two updates.
	hasLeftUnseen := hasLeft && !b.hasLeft && b.since.IsZero() && n.Heard != nil

	e.Node = n.Name
	switch {
	case removed && !b.removed:
		e.Kind = client.EventRemoved
		e.Text = n.Name + " was removed from the cluster"
		if n.RemovedBy != "" {
			e.Text += " by " + n.RemovedBy
		}
	case online && !b.online && b.since.IsZero():
		e.Kind = client.EventJoined
		e.Text = n.Name + " is online"
	case online && !b.online:
		e.Kind = client.EventBack
		e.Text = n.Name + " is online again"
	case !online && b.online && hasLeft, hasLeftUnseen:
		e.Kind = client.EventStopped
		e.Text = "the agent on " + n.Name + " was stopped"
		e.Wrong = true
	case !online && b.online:
		e.Kind = client.EventLost
		e.Text = n.Name + " stopped responding"
		e.Within = silenceOf(n)
		e.Wrong = true
	}

	b.removed = removed
	b.hasLeft = hasLeft
	if online != b.online || hasLeftUnseen {
		b.online = online
		b.since = at
	}
	return e, e.Kind != ""
}

// silenceOf returns how long a member has not been heard. It returns 0 if that is unknown, or if it means
// nothing because a hub monitors the member.
func silenceOf(n client.Node) client.Seconds {
	if n.Heard == nil || n.Distant {
		return 0
	}
	return *n.Heard
}

// trackContact records the latest period in which updates from a member may not have arrived.
func (b *node) trackContact(n client.Node, at time.Time) {
	silence := time.Duration(silenceOf(n))
	hasLostPath := n.Path == "" && silence > 0 && silence < gossipDelay // an unused path is removed much later
	isCut := !b.since.IsZero() && (n.State != client.NodeAlive || hasLostPath)
	if isCut && !b.isCut {
		b.cutFrom = at.Add(-silence)
	}
	if isCut {
		b.cutUntil = at
	}
	b.isCut = isCut
}

// withDevices appends to text which of the host's devices cannot be used now, and what to do.
func (s *snapshot) withDevices(text string, id identity.NodeID) string {
	var names []string
	for p := range s.devices {
		if p.owner == id {
			names = append(names, p.name)
		}
	}
	if len(names) > 0 {
		slices.Sort(names)
		text += ", so " + listNames(names) + " cannot be used"
	}
	return text + "; check that it is on and connected to the network"
}

// comparePath returns an event if a member is now reached over a different path.
func (b *node) comparePath(n client.Node, at time.Time) (e client.Event, ok bool) {
	if n.Path != b.path {
		b.path = n.Path
		b.pathAt = at
	}
	hasNewPath := b.path != "" && b.path != b.reported
	if !b.online || !hasNewPath || at.Sub(b.pathAt) < pathSettleTime {
		return e, false
	}
	first := b.reported == ""
	b.reported = b.path
	way := map[string]string{"direct": "directly", "kubespan": "through KubeSpan", "websocket": "through a WebSocket"}[b.path]
	way = cmp.Or(way, "through "+cmp.Or(client.RelayOf(b.path), b.path))
	return client.Event{Kind: client.EventPath, Node: n.Name, Text: n.Name + " is now reached " + way}, !first
}

// combineMassEvents replaces the events of one kind with a single event, if manyNodes or more hosts
// have them.
func combineMassEvents(events []client.Event) []client.Event {
	names := map[client.EventKind][]string{}
	within := map[client.EventKind]client.Seconds{}
	for _, e := range events {
		names[e.Kind] = append(names[e.Kind], e.Node)
		within[e.Kind] = max(within[e.Kind], e.Within)
	}

	var all []client.Event
	for _, e := range events {
		switch many := names[e.Kind]; {
		case len(many) < manyNodes:
			all = append(all, e)
		case many[0] == e.Node:
			e.Node = ""
			e.Within = within[e.Kind]
			what := map[client.EventKind]string{
				client.EventJoined: "are online", client.EventBack: "are online again", client.EventRemoved: "were removed from the cluster",
				client.EventStopped: "were stopped", client.EventLost: "stopped responding", client.EventPath: "are now reached by a different path",
			}[e.Kind]
			e.Text = fmt.Sprintf("%d hosts %s: %s", len(many), what, listNames(many))
			if e.Kind == client.EventLost {
				e.Text += "; check this host's network"
			}
			all = append(all, e)
		}
	}
	return all
}

// listNames joins names for display. It lists the first four, and gives the number of the rest.
func listNames(names []string) string {
	const most = 4
	switch n := len(names); {
	case n == 1:
		return names[0]
	case n > most:
		return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), n-most)
	default:
		return strings.Join(names[:n-1], ", ") + " and " + names[n-1]
	}
}
