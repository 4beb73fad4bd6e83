package journal

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
)

// Subject identifies the device that a timeline is about.
type Subject struct {
	Device, Node string
	// IsShared is true if devices on other hosts have the same name. If it is false, events for this
	// name on other hosts are included too, since they concern the same stick before a move.
	IsShared bool
}

// is reports whether s is the given device on the given host. node is empty if the host is not known.
func (s Subject) is(device, node string) bool {
	matchesNode := !s.IsShared || node == "" || node == s.Node
	return device == s.Device && matchesNode
}

// hasDevice reports whether e is about s. A rename event is about both the old and the new name.
func (s Subject) hasDevice(e *entry) bool {
	return s.is(e.Device, e.Node) || (e.Former != "" && s.is(e.Former, e.Node))
}

// Timeline returns this host's events about a device, about the device's owner, and about the starts
// and stops of this agent.
func (j *Journal) Timeline(s Subject, now time.Time) []client.Event {
	return j.list(now, func(e *entry) bool {
		isAboutOwner := e.Node != "" && e.Node == s.Node
		isContext := e.Device == "" && (e.Group == agentGroup || isAboutOwner)
		return s.hasDevice(e) || isContext
	})
}

// Own returns the events about one of this host's devices.
func (j *Journal) Own(device string, now time.Time) []client.Event {
	return j.list(now, Subject{device, j.host.Name, true}.hasDevice)
}

// Public returns the subset of Own that any member may see. These events name no program, and all
// belong to the current run.
func (j *Journal) Public(device string, now time.Time) []client.Event {
	return j.list(now, func(e *entry) bool {
		return e.IsPublic && e.Run == j.runs.current().Number && e.Device == device && e.Node == j.host.Name
	})
}

// LastNode returns the host in the most recent event about a device, skipping events that name no host.
// ok is false if there is no event about the device. If at is not empty, only events of that host are
// considered.
func (j *Journal) LastNode(device, at string) (node string, ok bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for _, e := range slices.Backward(j.entries) {
		isAboutDevice := device != "" && (e.Device == device || e.Former == device)
		if isAboutDevice && (at == "" || e.Node == at) {
			ok = true
			if e.Node != "" {
				return e.Node, true
			}
		}
	}
	return "", ok
}

// duplicateWindow is the largest time difference at which two hosts' records count as the same event.
// One of the hosts may have been disconnected for the length of a hold.
const duplicateWindow = 30 * time.Second

// Merge combines this host's events and those of a device's owner into one timeline, oldest first. Each
// host's events keep their order. An event that both hosts have recorded appears once: a gap is taken
// from the program's host, and everything else from the owner.
func Merge(self string, own []client.Event, owner string, fromOwner []client.Event) []client.Event {
	fromOwner = slices.DeleteFunc(fromOwner, func(e client.Event) bool {
		return e.Kind == client.EventGap && e.Consumer == self && hasDuplicate(own, e)
	})
	own = slices.DeleteFunc(own, func(e client.Event) bool {
		return e.Kind != client.EventGap && e.Node == owner && isSeenByAll(e.Kind) && hasDuplicate(fromOwner, e)
	})

	all := make([]client.Event, 0, len(own)+len(fromOwner))
	for len(own)+len(fromOwner) > 0 {
		var e client.Event
		if len(own) == 0 || (len(fromOwner) > 0 && fromOwner[0].Ago >= own[0].Ago) {
			e, fromOwner = fromOwner[0], fromOwner[1:]
			e.Host = owner
			e.Ago = min(max(0, e.Ago), client.Seconds(maxAge))
		} else {
			e, own = own[0], own[1:]
			e.Host = self
		}
		all = append(all, e)
	}
	return all
}

// isSeenByAll reports whether every member records events of this kind, based on gossip.
func isSeenByAll(kind client.EventKind) bool {
	return slices.Contains([]client.EventKind{
		client.EventStopped, client.EventBack, client.EventPublished, client.EventWithdrawn, client.EventUnplugged,
		client.EventFault, client.EventSilent, client.EventMoved, client.EventTaken, client.EventRenamed, client.EventReplaced,
	}, kind)
}

// hasDuplicate reports whether others contains the same event as e, at about the same time.
func hasDuplicate(others []client.Event, e client.Event) bool {
	const slack = client.Seconds(duplicateWindow)
	return slices.ContainsFunc(others, func(o client.Event) bool {
		isSame := o.Kind == e.Kind && o.Device == e.Device && o.Direction == e.Direction
		mayHaveArrivedLate := e.Device != "" && isSeenByAll(e.Kind)
		areTimesKnown := o.Within == 0 && (e.Within == 0 || mayHaveArrivedLate) && !o.Undated && !e.Undated
		areClose := o.Ago <= e.Ago+e.Over+e.Within+slack && e.Ago <= o.Ago+o.Over+slack
		return isSame && areTimesKnown && areClose
	})
}

const (
	// recentTime is the age up to which Recent counts an event.
	recentTime = time.Hour
	// maxRecent is how many devices Recent returns at most.
	maxRecent = 8
)

// Trouble says what has happened to a device recently: "1 hang-up and 2 gaps".
type Trouble struct{ Device, Text string }

// Recent counts, for each device, the hang-ups, gaps, resets and other faults that the bridge has
// reported in the last hour, including their earlier repeats. Devices that appear only in reports from
// programs are listed last.
func (j *Journal) Recent(now time.Time) (all []Trouble) {
	kinds := []client.EventKind{client.EventHangup, client.EventGap, client.EventReset, client.EventAssist, client.EventModbus}
	words := []string{"hang-up", "gap", "reset", "assist fault", "bus fault"}
	plurals := []string{"hang-ups", "gaps", "resets", "assist faults", "bus faults"}

	counts, rank := map[string][]int{}, map[string]int{}
	for _, e := range j.list(now, func(e *entry) bool {
		if e.Group == deviceGroup(e.Device) {
			rank[e.Device] = -1
		}
		isAlwaysCounted := e.Kind == client.EventGap || e.Kind == client.EventReset
		return isAlwaysCounted || (e.Wrong && slices.Contains(kinds, e.Kind))
	}) {
		if time.Duration(e.Ago+e.Within) < recentTime && !e.Undated {
			if counts[e.Device] == nil {
				counts[e.Device] = make([]int, len(kinds))
			}
			counts[e.Device][slices.Index(kinds, e.Kind)] += max(1, e.Times)
		}
	}

	devices := slices.SortedFunc(maps.Keys(counts), func(a, b string) int { return cmp.Or(rank[a]-rank[b], cmp.Compare(a, b)) })
	for _, device := range devices[:min(len(devices), maxRecent)] {
		var parts []string
		for i, n := range counts[device] {
			if n == 1 {
				parts = append(parts, "1 "+words[i])
			} else if n > 1 {
				parts = append(parts, fmt.Sprint(n, " ", plurals[i]))
			}
		}
		all = append(all, Trouble{device, listNames(parts)})
	}
	return all
}
