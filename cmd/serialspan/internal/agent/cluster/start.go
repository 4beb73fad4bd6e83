package cluster

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// StartLimit is how long a start lasts at most.
	StartLimit = 10 * time.Second
	// searchTime covers three beacons on the local network, and the answers to them.
	searchTime = 2 * time.Second
	// lateMemberWait is how long the agent waits for further members after it has compared its registry with the first one.
	lateMemberWait = 2 * time.Second
	// startPollInterval is the time between two looks of Await.
	startPollInterval = 20 * time.Millisecond
)

// StartFacts are what an agent knows at one moment.
type StartFacts struct {
	HasPorts    bool                       // its own devices are in the registry
	HasCompared bool                       // it has compared its registry with a member's
	LacksDevice bool                       // a device that it needed at its start is not found
	Searches    bool                       // it looks for members on the local network or in a KubeSpan
	Members     []mesh.Member              // with this node
	Seeds       []mesh.JoinStatus          // of cluster.join
	Owners      []identity.NodeID          // of the devices in the registry, and of those that it has opened
	IsHeard     func(identity.NodeID) bool // the registry has the member as alive, with all its devices
}

// awaitsDevices reports whether a member is alive whose devices have not arrived yet.
func (f StartFacts) awaitsDevices() bool {
	return slices.ContainsFunc(f.Members, func(m mesh.Member) bool {
		hasArrived := f.HasCompared && (m.Ephemeral || f.IsHeard(m.ID)) // an ephemeral member sends no list
		return !m.Self && m.State == mesh.Alive && !hasArrived
	})
}

// awaitsMembers reports whether a member or a seed has neither answered nor failed to.
func (f StartFacts) awaitsMembers() bool {
	states := map[identity.NodeID]mesh.State{} // the zero value is mesh.Known
	for _, m := range f.Members {
		if m.State == mesh.Known && (len(m.Unanswered) == 0 || m.WebSocket != "") {
			return true
		}
		states[m.ID] = m.State
	}
	return slices.ContainsFunc(f.Owners, func(id identity.NodeID) bool { _, isMember := states[id]; return !isMember }) ||
		slices.ContainsFunc(f.Seeds, func(s mesh.JoinStatus) bool { return s.Err == nil && states[s.Node] == mesh.Known })
}

// Start knows whether an agent that has just started has heard enough to call something
// missing. An agent stores no devices of other nodes, so at first its registry is empty.
//
// The start is over when the agent has listed its own ports, has the devices of each member that is
// alive, and expects no further member. It expects the members in its state, the owners of devices
// that it has heard of or has opened, and its seeds, until they answer or an attempt fails.
// The state lacks members that the agent has never met itself. So a device that it needs and doesn't
// find counts as a sign of a late member too.
//
//	nobody is expected                          at once
//	members may be found without an address     searchTime after the start
//	some have answered, and others are off      lateTime after the first registry arrived
//	in any case                                 StartLimit after the start
//
// A start that is over stays so. A Start is safe for concurrent use.
type Start struct {
	facts func() StartFacts
	began time.Time

	mu       sync.Mutex // is held during look
	isOver   bool
	compared time.Time // when HasCompared was first seen; zero: not yet
}

// NewStart returns a Start that begins now. It calls look only until the start is over.
func NewStart(facts func() StartFacts) *Start { return &Start{facts: facts, began: time.Now()} }

// IsOver reports whether the agent has heard enough. Call it before you look a name up: the name may
// arrive between the two calls.
func (s *Start) IsOver() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.isOver = s.isOver || time.Since(s.began) >= StartLimit || s.isEnough(s.facts())
	return s.isOver
}

// isEnough reports whether the facts end the start. mu is held.
func (s *Start) isEnough(f StartFacts) bool {
	if f.HasCompared && s.compared.IsZero() {
		s.compared = time.Now()
	}
	switch {
	case !f.HasPorts || f.awaitsDevices():
		return false
	case f.awaitsMembers(), f.HasCompared && f.LacksDevice:
		return f.HasCompared && time.Since(s.compared) >= lateMemberWait
	}
	return f.HasCompared || !f.Searches || time.Since(s.began) >= searchTime
}

// Await returns when the start is over, when ctx is done, or when isFound returns true. isFound may
// be nil.
func (s *Start) Await(ctx context.Context, isFound func() bool) {
	for !s.IsOver() && (isFound == nil || !isFound()) {
		if !chans.Sleep(ctx, startPollInterval) {
			return
		}
	}
}

// IsStarting implements control.Cluster.
func (c *Cluster) IsStarting() bool { return !c.Start.IsOver() }

// AwaitStart implements control.Cluster.
func (c *Cluster) AwaitStart(ctx context.Context) { c.Start.Await(ctx, nil) }
