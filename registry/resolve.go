package registry

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/problem"
	"github.com/serialspan/serialspan/registry/naming"
)

// Errors that Find and Resolve wrap. Each has a struct with details, such as NotFoundError.
var (
	ErrNotFound  = errors.New("no such device")
	ErrAway      = errors.New("device is away")
	ErrAmbiguous = errors.New("device is ambiguous")
	ErrChanged   = errors.New("device has changed")
)

// NotFoundError says that no device matches the query. It unwraps to ErrNotFound.
type NotFoundError struct {
	Query string
	// Node is set if the query names a host that is not known.
	Node string
	// Nearest lists up to 3 known names that are similar, the most similar first.
	Nearest []string
	// IsLeaf is true if the query may refer to another host's device, which this host cannot find; see Config.IsLeaf.
	IsLeaf bool
	// IsIncomplete is true if the device may be on a leaf whose devices have not arrived; see MemberView.IsCutOffLeaf.
	IsIncomplete bool
}

func (e *NotFoundError) Error() string {
	if e.IsIncomplete {
		return fmt.Sprintf("device %q is not in this host's list, which is incomplete while the hub is unreachable; %s", e.Query, e.Advice())
	}

	var b strings.Builder
	if e.Node != "" {
		fmt.Fprintf(&b, "no host named %q", e.Node)
	} else if isLabels(e.Query) {
		fmt.Fprintf(&b, "no device with the labels %q", e.Query)
	} else {
		fmt.Fprintf(&b, "no device named %q", e.Query)
	}
	if e.IsLeaf {
		b.WriteString(" on this host, and mesh.leaf hides the devices of other hosts")
	}
	if len(e.Nearest) > 0 {
		b.WriteString("; nearest: " + strings.Join(e.Nearest, ", "))
	}
	return b.String() + "; " + e.Advice()
}

// Advice implements problem.Adviser.
func (e *NotFoundError) Advice() string {
	if e.Node != "" {
		return "see `serialspan nodes`"
	}
	if e.IsIncomplete {
		return "try again when `serialspan status` shows the hub as online"
	}
	if e.IsLeaf {
		return "see `serialspan devices`, or remove that key and restart the agent"
	}
	return "see `serialspan devices`"
}

// Unwrap returns ErrNotFound.
func (e *NotFoundError) Unwrap() error { return ErrNotFound }

// AwayError says that the device is known, but cannot be opened now. Either it is unplugged, or the
// owner gives a different reason, or the owner is not alive. The channel of Watch receives a value when
// that may have changed. It unwraps to ErrAway.
type AwayError struct {
	Query  string
	Device Status
	// Substitute is the name of a spare device of the same model that is plugged in on the same host,
	// or empty if there is none. Somebody may have replaced the missing stick with it.
	Substitute string
	// Moved is nil unless the stick has appeared on another host, which does not publish it under this name.
	Moved *Moved
	// MoveSteps says how to give it the name there. The registry leaves it empty, and a caller may set it.
	MoveSteps string
	// Online lists up to 8 matching devices that are plugged in on other hosts, if the owner is not
	// alive. The owner may have been reinstalled as one of these hosts, but only an operator can know
	// that.
	Online []Status
}

func (e *AwayError) Error() string { return e.explain().String() }

// Advice implements problem.Adviser.
func (e *AwayError) Advice() string { return e.explain().Next }

func (e *AwayError) explain() problem.Problem {
	if !e.Device.OwnerAlive {
		return e.explainOffline()
	}

	node := nodeText(e.Device.OwnerName, e.Device.Owner)
	if why := e.Device.Device.Detail; !IsUnplugged(why) {
		cause, next := Detail(why).Split()
		return problem.Problem{Cause: fmt.Sprintf("device %q is away: its host %s says: %s", e.Query, node, cause), Next: next}
	}

	cause := fmt.Sprintf("device %q is away: it is unplugged from host %s", e.Query, node)
	if moved := e.Moved; moved != nil && !moved.IsGuess {
		cause += ", and is now plugged into host " + nodeText(moved.NodeName, moved.Node)
	}
	return problem.Problem{Cause: cause, Next: e.unpluggedAdvice()}
}

func (e *AwayError) unpluggedAdvice() string {
	stick, next := e.Device.Device, "plug it in there"
	switch moved := e.Moved; {
	case moved == nil && stick.IsPortable:
		next += ", or into any other host"
	case moved == nil:
	case moved.IsRenamed:
		return fmt.Sprintf("plug it back, or use its new name, %s@%s", moved.Port, cmp.Or(moved.NodeName, moved.Node.String()))
	case e.MoveSteps == "":
	case moved.IsGuess:
		return fmt.Sprintf("%s, or if it is now %q on host %s: %s", next, moved.Port, nodeText(moved.NodeName, moved.Node), e.MoveSteps)
	default:
		return "plug it back, or " + e.MoveSteps
	}

	if e.Substitute != "" {
		next += fmt.Sprintf(", or if %q there replaces it, run on that host: serialspan publish %s --name %s",
			e.Substitute, naming.ShellWord(e.Substitute), naming.ShellWord(stick.Name))
	}
	return next
}

// Unwrap returns ErrAway.
func (e *AwayError) Unwrap() error { return ErrAway }

// AmbiguousError says that the query matches several sticks. It unwraps to ErrAmbiguous.
type AmbiguousError struct {
	Query  string
	Sticks int // number of matching sticks
	// Candidates holds, for up to 8 of the devices, a query that matches only that device.
	Candidates []string
	// Offline lists the Candidates whose hosts are not alive.
	Offline []string
}

func (e *AmbiguousError) Error() string {
	what := "that name"
	if isLabels(e.Query) {
		what = "these labels"
	}
	return fmt.Sprintf("device %q is ambiguous: %d sticks have %s; %s", e.Query, e.Sticks, what, e.Advice())
}

// Advice implements problem.Adviser.
func (e *AmbiguousError) Advice() string {
	text := "open one of " + strings.Join(e.Candidates, ", ")
	if e.Sticks > len(e.Candidates) {
		text += ", or see `serialspan devices` for more"
	}
	if len(e.Offline) > 0 {
		text += " (offline: " + strings.Join(e.Offline, ", ") + ")"
	}
	return text
}

// Unwrap returns ErrAmbiguous.
func (e *AmbiguousError) Unwrap() error { return ErrAmbiguous }

// ChangedError says that both the stick and the host of a query differ from those that this host opened
// before. An operator must accept the change. It unwraps to ErrChanged.
type ChangedError struct {
	Query    string
	Opened   Opened
	OpenedAt string   // the previous owner, for display
	Now      []string // for up to 8 of the devices that match now, a query that matches only that device
	Devices  []Status // up to 8 of the devices that match now
}

func (e *ChangedError) Error() string { return e.explain().String() }

// Advice implements problem.Adviser.
func (e *ChangedError) Advice() string { return e.explain().Next }

func (e *ChangedError) explain() problem.Problem {
	const accept = "if that is the right one, run `serialspan accept %s`"
	text := fmt.Sprintf("device %q: this host last opened it on host %s, but now ", e.Query, e.OpenedAt)
	places := strings.Join(e.Now, ", ")
	switch {
	case isLabels(e.Query) && len(e.Now) > 1:
		return problem.Problem{Cause: text + "other sticks have the labels", Next: "open one of " + places}
	case isLabels(e.Query):
		return problem.Problem{Cause: text + "a different stick has the labels: " + places, Next: fmt.Sprintf(accept, naming.ShellWord(e.Query))}
	case len(e.Now) > 1:
		return problem.Problem{Cause: text + "other sticks have the name: " + places, Next: "run `serialspan accept` with the right one"}
	}
	return problem.Problem{Cause: text + "a different stick has the name: " + places, Next: fmt.Sprintf(accept, naming.ShellWord(places))}
}

// Unwrap returns ErrChanged.
func (e *ChangedError) Unwrap() error { return ErrChanged }

func nodeText(name string, id identity.NodeID) string {
	if name == "" {
		return id.Short()
	}
	return name + " (" + id.Short() + ")"
}

// Resolve is like Find, for a result that is only displayed. The caller does not connect to the owner,
// so Resolve relies on gossip: if the owner is not alive, it returns an AwayError.
func (r *Registry) Resolve(query string, opened *Opened) (Status, error) {
	places, err := r.Find(query, opened)
	if err != nil {
		return Status{}, err
	}
	for _, place := range places {
		if place.OwnerAlive {
			return place, nil
		}
	}
	return Status{}, r.Offline(query, places[0])
}

// nodesNamed returns the hosts that match the node part of a query, ordered by NodeID. A host matches
// if node is its name, or a prefix of its NodeID. If node is a complete NodeID, names are ignored,
// because a member can choose any name, even another member's NodeID.
//
// This is the same rule as in identity.NodeID.Matches, but it parses node only once for thousands of
// owners.
func (r *Registry) nodesNamed(node string) []identity.NodeID {
	whole, err := identity.ParseNodeID(node)
	const shortest = 8 // the length of NodeID.Short
	prefix := strings.ToLower(node)
	is := func(id identity.NodeID) bool {
		if err == nil {
			return id == whole
		}
		if node != "" && r.nodeName(id) == node {
			return true
		}
		return len(node) >= shortest && strings.HasPrefix(id.String(), prefix)
	}

	var nodes []identity.NodeID
	if is(r.self) {
		nodes = append(nodes, r.self)
	}
	for id := range r.members {
		if is(id) {
			nodes = append(nodes, id)
		}
	}
	for id := range r.owners {
		if is(id) {
			nodes = append(nodes, id)
		}
	}

	slices.SortFunc(nodes, identity.NodeID.Compare)
	return slices.Compact(nodes)
}

func (r *Registry) allNodeNames() func(yield func(string) bool) {
	return func(yield func(string) bool) {
		if !yield(r.cfg.NodeName) {
			return
		}
		for _, m := range r.members {
			if !yield(m.Name) {
				return
			}
		}
	}
}

// nearest returns up to three names that are most similar to want. At most a third of the
// letters may differ, or one name must contain the other.
func nearest(want string, names func(yield func(string) bool)) []string {
	type guess struct {
		name     string
		distance int
	}

	var guesses []guess
	want = strings.ToLower(want)
	if want == "" || len(want) > 2*maxName {
		return nil
	}

	for name := range names {
		lower := strings.ToLower(name)
		d := naming.Distance(want, lower)
		isSimilar := d <= max(2, len(want)/3) || strings.Contains(lower, want) || strings.Contains(want, lower)
		if lower != "" && isSimilar {
			guesses = append(guesses, guess{name, d})
		}
	}

	slices.SortFunc(guesses, func(a, b guess) int {
		return cmp.Or(cmp.Compare(a.distance, b.distance), cmp.Compare(a.name, b.name))
	})
	guesses = slices.Compact(guesses)

	var out []string
	for _, g := range guesses[:min(3, len(guesses))] {
		out = append(out, g.name)
	}
	return out
}

// Offline returns the AwayError for a candidate from Find whose owner does not respond.
func (r *Registry) Offline(query string, place Status) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.offlineError(query, place)
}

func (r *Registry) offlineError(query string, place Status) error {
	place.OwnerAlive = false
	var others []Status
	if NamesNodeID(query) {
		others = r.named(place.Device.Name)
	} else {
		others, _ = r.matching(strings.TrimSpace(query)) // an error means that there are none
	}
	others = slices.DeleteFunc(others, func(s Status) bool {
		if s.Owner == place.Owner || s.Device.State == StateAway {
			return true
		}
		return s.Device.IsSameStick(place.Device) && !NamesNodeID(query)
	})

	// Prefer hosts with the same name as the owner. A reinstalled host keeps its name, and a
	// reinstallation is more likely than a moved stick.
	isElsewhere := func(s Status) bool { return s.OwnerName != place.OwnerName }
	if namesakes := slices.DeleteFunc(slices.Clone(others), isElsewhere); len(namesakes) > 0 || NamesNodeID(query) {
		others = namesakes
	}

	slices.SortFunc(others, func(a, b Status) int { return strings.Compare(a.byNodeID(), b.byNodeID()) })
	return &AwayError{Query: query, Device: place, Online: others[:min(len(others), maxPlaces)]}
}

// byNodeID returns a query that finds this device, regardless of the names that other hosts use.
func (s Status) byNodeID() string { return s.Device.Name + "@" + s.Owner.String() }

// explainOffline returns the result of Error for a device whose owner is not alive.
func (e *AwayError) explainOffline() problem.Problem {
	node := nodeText(e.Device.OwnerName, e.Device.Owner)
	const check = "switch that host on, or check its agent and network"
	text := fmt.Sprintf("device %q is away: its host %s cannot be reached", e.Query, node)
	if len(e.Online) == 0 {
		return problem.Problem{Cause: text, Next: check}
	}

	var online, steps []string
	for _, s := range e.Online {
		online = append(online, fmt.Sprintf("%s on host %s is online", s.Device.Name, nodeText(s.OwnerName, s.Owner)))
		step := "serialspan accept " + naming.ShellWord(s.byNodeID())
		if NamesNodeID(e.Query) {
			step = fmt.Sprintf("replace the old NodeID with %s, in cluster.nodes or where the device is named", s.Owner)
		}
		steps = append(steps, step)
	}

	condition := check + ", or, only if you reinstalled it, or moved the stick"
	if e.Online[0].OwnerName == e.Device.OwnerName {
		text = fmt.Sprintf("device %q is away: its host %s is offline", e.Query, node)
		condition = "only if you reinstalled it"
	}
	return problem.Problem{
		Cause: fmt.Sprintf("%s; %s, but may be a different stick", text, strings.Join(online, ", ")),
		Next:  condition + ": " + strings.Join(steps, " or "),
	}
}
