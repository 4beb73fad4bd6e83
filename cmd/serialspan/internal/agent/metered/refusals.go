package metered

import (
	"context"
	"maps"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

// A refusal is repeated for half as long as the owner has been giving it, up to these times.
const (
	// maxRefusedPause applies if the rule refuses this node. The owner says when its rules change.
	maxRefusedPause = 30 * time.Minute
	// maxPause applies to other causes. The registry shows the end of most, but not of all.
	// It is shorter than session.PlaceKept.
	maxPause = 10 * time.Minute
)

// minQueuedTime is how long an owner must have kept an OPEN before "busy" to count as having queued it. With
// busy: wait each release keeps it for 3 s. Such a program must go on asking, unless the owner keeps its place.
const minQueuedTime = 2 * time.Second

// maxRefusals bounds the kept refusals: a local program chooses the fields of its OPEN.
const maxRefusals = 256

// RefusalsConfig has the arguments of NewRefusals. Both are required.
type RefusalsConfig struct {
	// Dial opens a session stream to an owner.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Entry returns the registry's entry of a device, the zero value if there is none.
	Entry func(owner identity.NodeID, device string) registry.Status
}

// Refusals answers a program that tries again and again with the owner's last refusal, so that
// the attempt costs no traffic. The owner is asked again when the device's entry in the registry changes,
// after Forget, and after a pause that grows. It is safe for concurrent use.
type Refusals struct {
	config RefusalsConfig

	mu     sync.Mutex
	cached map[request]refusal
	open   map[session.ID]bool // sessions that an owner has accepted, until their stream closes
}

// request has the fields of an OPEN on which the owner's answer depends.
type request struct {
	owner                     identity.NodeID
	device, kind, claim, line string
	take                      session.Take
	readOnly, wantsHistory    bool
}

func requestOf(owner identity.NodeID, o session.Open) request {
	return request{owner, o.Device, o.Kind, o.Claim, o.Line, o.Take, o.ReadOnly, o.SinceMillis > 0}
}

type refusal struct {
	reason      session.CloseError
	version     registry.Version // of the device's entry when the owner was last asked
	first, last time.Time        // when the owner gave it
}

// isValid reports whether the refusal may still be repeated.
func (r refusal) isValid() bool {
	limit := maxPause
	if r.reason.Code == session.CodeRefused {
		limit = maxRefusedPause
	}
	return time.Since(r.last) < min(r.last.Sub(r.first)/2, limit)
}

// NewRefusals returns Refusals that has none.
func NewRefusals(config RefusalsConfig) *Refusals {
	return &Refusals{config: config, cached: map[request]refusal{}, open: map[session.ID]bool{}}
}

// Dial opens a session stream to a metered owner. While that owner refuses anything, the stream
// reaches it only when the OPEN has been written, and only if no refusal fits that OPEN.
func (r *Refusals) Dial(ctx context.Context, owner identity.NodeID) (net.Conn, error) {
	s := newStream(r, owner)
	if r.Refuses(owner) {
		return s, nil
	}
	if err := s.dial(ctx); err != nil {
		s.cancel()
		return nil, err
	}
	return s, nil
}

// Forget drops the refusals of an owner whose rules have changed.
func (r *Refusals) Forget(owner identity.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	maps.DeleteFunc(r.cached, func(q request, _ refusal) bool { return q.owner == owner })
}

// Refuses reports whether a refusal of the owner is being repeated.
func (r *Refusals) Refuses(owner identity.NodeID) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for q, cached := range r.cached {
		if q.owner == owner && cached.isValid() {
			return true
		}
	}
	return false
}

// find returns the refusal to repeat for a request, given the device's present entry. A program that
// replaces its own session gets none: another program's refusal may be due to that very session.
func (r *Refusals) find(q request, entry registry.Status, replaces []session.ID) (reason session.CloseError, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if slices.ContainsFunc(replaces, func(id session.ID) bool { return r.open[id] }) {
		return reason, false
	}
	cached, ok := r.cached[q]
	isFree := cached.reason.Code == session.CodeBusy && entry.Device.State != registry.StateInUse
	isDeviceUnchanged := cached.version == entry.Version && !isFree
	return cached.reason, ok && cached.isValid() && isDeviceUnchanged
}

// accepted notes that a session holds a device, and returns the function to call when its stream closes.
// That ends the device's refusals, since the registry shows only later that it is free.
func (r *Refusals) accepted(owner identity.NodeID, o session.Open) (closed func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.open[o.ID] = true
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.open, o.ID)
		maps.DeleteFunc(r.cached, func(q request, _ refusal) bool { return q.owner == owner && q.device == o.Device })
	}
}

// lastingCodes are the refusals whose cause does not depend on the single attempt.
var lastingCodes = []session.Code{session.CodeRefused, session.CodeBusy, session.CodeOccupied, session.CodeGone, session.CodeFull}

// recordResponse notes the owner's answer to a request. version is that of the device's entry before it was asked,
// and took is how long the owner kept the request.
func (r *Refusals) recordResponse(q request, version registry.Version, response session.Frame, waited time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	var reason *session.CloseError
	if response.Type == session.TypeClose {
		reason, _ = session.ParseClose(response.Payload) // the consumer reports a wrong one
	}
	if !isCacheable(reason, waited) {
		delete(r.cached, q)
		return
	}
	maps.DeleteFunc(r.cached, func(_ request, old refusal) bool { return time.Since(old.last) > 2*maxRefusedPause })
	now := time.Now()
	cached, isCached := r.cached[q]
	if !isCached && len(r.cached) >= maxRefusals {
		return
	}
	if !isCached || cached.reason.Code != reason.Code {
		cached.first = now
	}
	r.cached[q] = refusal{reason: *reason, version: version, first: cached.first, last: now}
}

// isCacheable reports whether a refusal may be repeated locally. reason is nil if the response was not
// a valid CLOSE. waited is how long the owner held the request.
func isCacheable(reason *session.CloseError, waited time.Duration) bool {
	if reason == nil || !slices.Contains(lastingCodes, reason.Code) {
		return false
	}
	wasQueued := reason.Code == session.CodeBusy && waited >= minQueuedTime
	return !wasQueued || reason.KeepsPlace
}

// Refused has the members whose OPEN this node has refused since its rules last changed. The zero
// value has none. It is safe for concurrent use.
type Refused struct {
	mu      sync.Mutex
	members map[identity.NodeID]bool
}

// Add notes that a member's session ended with a code, if that is a refusal which the member may repeat.
func (r *Refused) Add(member identity.NodeID, code session.Code) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.members == nil {
		r.members = map[identity.NodeID]bool{}
	}
	if slices.Contains(lastingCodes, code) {
		r.members[member] = true
	}
}

// Take returns the members, and forgets them.
func (r *Refused) Take() []identity.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer clear(r.members)
	return slices.Collect(maps.Keys(r.members))
}
