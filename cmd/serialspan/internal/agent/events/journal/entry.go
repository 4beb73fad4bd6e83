package journal

import (
	"cmp"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/bridge/use"
)

// The maximum lengths of an event's text and of each name in it, in bytes.
const maxText, maxName = 500, 64

// The fixed groups of events. In addition, each device and each user has a group.
const (
	agentGroup    = "agent"
	membersGroup  = "members"
	problemsGroup = "problems"
	modbusGroup   = "Modbus problems"
)

func deviceGroup(name string) string { return "device " + name }

// problemGroup returns the group for a problem code. Any user's program can report Modbus problems, so a flood of
// those must not evict the others.
func problemGroup(code string) string {
	if strings.HasPrefix(code, "modbus-") {
		return modbusGroup
	}
	return problemsGroup
}

// entry is the stored form of an event. It also counts the event's repeats.
type entry struct {
	ID     uint64        `cbor:"1,keyasint"` // the Number of the first occurrence
	Number uint64        `cbor:"2,keyasint"`
	Run    uint64        `cbor:"3,keyasint"`
	First  time.Duration `cbor:"4,keyasint"` // time of the first occurrence, since the start of the run
	At     time.Duration `cbor:"5,keyasint"` // time of the last occurrence, since the start of the run
	Times  int32         `cbor:"6,keyasint"`
	Group  string        `cbor:"7,keyasint"`

	Kind   client.EventKind `cbor:"8,keyasint"`
	Node   string           `cbor:"9,keyasint,omitempty"`
	Device string           `cbor:"10,keyasint,omitempty"`
	Text   string           `cbor:"11,keyasint"` // may contain {time} and {count}, as in use.Incident
	Wrong  bool             `cbor:"12,keyasint,omitempty"`

	Shortest  time.Duration `cbor:"13,keyasint,omitempty"`
	Longest   time.Duration `cbor:"14,keyasint,omitempty"`
	Count     uint64        `cbor:"15,keyasint,omitempty"`
	Direction string        `cbor:"16,keyasint,omitempty"`
	Consumer  string        `cbor:"17,keyasint,omitempty"`
	Code      string        `cbor:"18,keyasint,omitempty"`

	// IsPublic is true if the event contains only information that every member receives through
	// gossip. Such an event has no duration. Its Shortest, which release 0.11.0 does not show, says how much
	// earlier than At it may have happened.
	IsPublic bool `cbor:"19,keyasint,omitempty"`
	// IsBeforeRun is true if the event happened between the last record of the previous run and the
	// start of its own run.
	IsBeforeRun bool `cbor:"20,keyasint,omitempty"`
	// Former is the old name in a rename event.
	Former string `cbor:"21,keyasint,omitempty"`

	object      string // a problem's object; it identifies repeats, because their texts may differ
	fingerprint uint64 // see fingerprintOf
}

// truncate shortens the entry's texts to their maximum lengths.
func (e *entry) truncate() {
	e.Text = clip(e.Text, maxText)
	e.Group = clip(e.Group, 2*maxName)
	for _, name := range []*string{(*string)(&e.Kind), &e.Node, &e.Device, &e.Direction, &e.Consumer, &e.Code, &e.Former} {
		*name = clip(*name, maxName)
	}
}

func clip(text string, most int) string {
	if len(text) > most {
		text = text[:most-len("…")] + "…"
	}
	return strings.ToValidUTF8(text, "")
}

func (e *entry) isRepeatOf(before *entry) bool {
	return e.Kind == before.Kind && e.Node == before.Node && e.Device == before.Device && e.Group == before.Group &&
		e.Code == before.Code && cmp.Or(e.object, e.Text) == cmp.Or(before.object, before.Text)
}

// mergeRepeat merges an earlier entry into e, so that e counts as its latest repeat.
func (e *entry) mergeRepeat(before *entry) {
	e.ID = before.ID
	e.First = before.First
	e.Times = min(before.Times, math.MaxInt32-1) + 1
	if !e.IsPublic {
		e.Shortest = min(e.Shortest, before.Shortest)
	}
	e.Longest = max(e.Longest, before.Longest)
	e.Count = max(e.Count+before.Count, before.Count) // keeps the old count if the sum overflows
}

// event converts the entry to a client.Event, whose age is left unset.
func (e *entry) event() client.Event {
	event := client.Event{
		Number: e.Number, Kind: e.Kind, Node: e.Node, Device: e.Device, Text: e.Text, Wrong: e.Wrong,
		Lasted: client.Seconds(e.Longest), Count: e.Count, Direction: e.Direction, Consumer: e.Consumer, Code: e.Code, Former: e.Former,
	}
	if e.IsPublic {
		event.Within = client.Seconds(e.Shortest)
	}
	if e.Times > 1 {
		event.Times = int(e.Times)
		event.Over = client.Seconds(e.At - e.First)
	}
	if strings.Contains(e.Text, "{") {
		lasted := formatDuration(e.Longest)
		if shortest := formatDuration(e.Shortest); shortest != lasted {
			lasted = shortest + " to " + lasted
		}
		event.Text = strings.NewReplacer("{time}", lasted, "{count}", strconv.FormatUint(e.Count, 10)).Replace(e.Text)
	}
	return event
}

// formatDuration formats a duration for display.
func formatDuration(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return strings.TrimSuffix(fmt.Sprintf("%.1f", d.Seconds()), ".0") + " s"
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f min", d.Minutes())
	}
	return fmt.Sprintf("%.0f h", d.Hours())
}

// Incident is an incident of the bridge, with the names of the hosts involved.
type Incident struct {
	use.Incident
	Node         string // the name of the device's owner; empty if it is not known
	ConsumerNode string // the consumer's host; empty if the consumer itself reports the incident
	// Reporter is the user whose program sent the incident, or empty if the agent detected it. A user
	// can send any number of incidents, so each user has a separate group of events.
	Reporter string
	// IsUntrusted is true if the reporter does not administer the agent. Only a limited number of such
	// events per minute is accepted.
	IsUntrusted bool
}

// AddIncident adds the event for an incident, and returns it. It returns none if an untrusted reporter
// has sent too many.
func (j *Journal) AddIncident(i Incident, at time.Time) (added []client.Event) {
	lasted := min(max(0, i.Lasted), maxAge)
	e := entry{
		Kind: client.EventKind(i.Kind), Node: i.Node, Device: i.Device, Wrong: i.Wrong, Group: cmp.Or(i.Reporter, deviceGroup(i.Device)),
		Text:     i.Device + ": " + strings.ReplaceAll(i.Text, "{program}", cmp.Or(i.Program, "a program")),
		Shortest: lasted, Longest: lasted, Count: i.Count, Direction: string(i.Direction), Consumer: i.ConsumerNode,
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	if i.IsUntrusted && !j.hasRoomFor(e, at) {
		return nil
	}
	if e.Kind == client.EventOutage || (e.Kind == client.EventHangup && lasted > 0) {
		j.markOutage(i.Device, i.Node, lasted, at)
	}
	return []client.Event{j.add(e, at)}
}

// Problem is a problem that has begun or ended.
type Problem struct {
	Code, Object string
	Node, Device string // the host and device concerned; either may be empty
	Text         string
	Lasted       time.Duration // 0 if the problem has just begun
}

// AddProblem adds the event for a problem, and returns it.
func (j *Journal) AddProblem(p Problem, at time.Time) client.Event {
	e := entry{
		Kind: client.EventProblem, Node: p.Node, Device: p.Device, Text: "problem: " + p.Text, Wrong: true,
		Code: p.Code, Group: problemGroup(p.Code), object: p.Object, Shortest: p.Lasted, Longest: p.Lasted,
	}
	if p.Lasted > 0 {
		e.Kind = client.EventSolved
		e.Text = "problem ended after {time}: " + p.Text
		e.Wrong = false
	}
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.add(e, at)
}

// AddRepair adds the event for a repair in the web UI, and returns it. device may be empty.
func (j *Journal) AddRepair(node, device, text string, at time.Time) client.Event {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.add(entry{Kind: client.EventRepair, Node: node, Device: device, Text: text, Group: agentGroup}, at)
}
