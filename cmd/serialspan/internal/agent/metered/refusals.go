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

// A cached refusal is valid for half as long as the owner has kept refusing, up to these limits.
const (
	// maxRefusedPause applies if the device's rule denies this host access. It can be long, because the
	// owner notifies this host when its rules change.
	maxRefusedPause = 30 * time.Minute
	// maxPause applies to all other causes. The registry shows when most of them end, but not all.
	// maxPause is shorter than session.PlaceKept, so that a waiting host keeps its place in the queue.
	maxPause = 10 * time.Minute
)

// minQueuedTime is how long an owner must hold an OPEN before it responds "busy" for the OPEN to count as
// queued. With "busy: wait", owners of all versions hold it for 3 s. A queued program must keep asking the
// owner, unless the owner reserves its place in the queue.
const minQueuedTime = 2 * time.Second

// maxRefusals limits the size of the cache. A local program chooses the fields of its OPEN, so it could
// otherwise add entries without limit.
const maxRefusals = 256

// RefusalsConfig has the arguments of NewRefusals. Both are required.
type RefusalsConfig struct {
	// Dial opens a session stream to an owner.
	Dial func(ctx context.Context, owner identity.NodeID) (net.Conn, error)
	// Entry returns the registry entry of a device, or the zero value if there is none.
	Entry func(owner identity.NodeID, device string) registry.Status
}

// Refusals caches the refusals of metered owners. A program that keeps retrying gets the cached refusal,
// so its attempts cause no traffic. The owner is asked again when the device's registry entry changes,
// after Forget, and after a pause that grows over time. Refusals is safe for concurrent use.
type Refusals struct {
	config RefusalsConfig

	mu     sync.Mutex
	cached map[request]refusal
	open   map[session.ID]bool // sessions that an owner has accepted and whose streams are still open
}

// request holds the fields of an OPEN on which the owner's response depends.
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
	version     registry.Version // version of the device's registry entry when the owner was last asked
	first, last time.Time        // when the owner first and last sent this refusal
}

// isValid reports whether the cached refusal may still be used.
func (r refusal) isValid() bool {
	limit := maxPause
	if r.reason.Code == session.CodeRefused {
		limit = maxRefusedPause
	}
	return time.Since(r.last) < min(r.last.Sub(r.first)/2, limit)
}

// NewRefusals returns an empty cache.
func NewRefusals(config RefusalsConfig) *Refusals {
	return &Refusals{config: config, cached: map[request]refusal{}, open: map[session.ID]bool{}}
}

// Dial opens a session stream to a metered owner. If a valid refusal from that owner is cached, Dial
// delays the connection until the OPEN is written. The stream then connects only if no cached refusal
// matches the OPEN.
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

// Refuses reports whether the cache holds a valid refusal from the owner.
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

// find returns the cached refusal for a request, given the device's current registry entry. It returns
// none for a program that replaces its own open session, because that session may be the reason why
// another program was refused.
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

// accepted records that a session holds a device, and returns a function to call when its stream closes.
// That function drops the device's cached refusals, because the registry will show only later that the
// device is free.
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

// lastingCodes lists the refusals that an immediate retry would also get.
var lastingCodes = []session.Code{session.CodeRefused, session.CodeBusy, session.CodeOccupied, session.CodeGone, session.CodeFull}

// recordResponse updates the cache with the owner's response to a request. version is the version of the
// device's registry entry before the request was sent. waited is how long the owner held the request.
func (r *Refusals) recordResponse(q request, version registry.Version, response session.Frame, waited time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()

	var reason *session.CloseError
	if response.Type == session.TypeClose {
		reason, _ = session.ParseClose(response.Payload) // the consumer reports a malformed CLOSE
	}
	// The registry does not show the pause in which a printer passes to the next program.
	awaitsTurn := reason != nil && reason.TurnMillis > 0 && q.take == session.TakeNormal
	if awaitsTurn || !isCacheable(reason, waited) {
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

// Refused is the set of members whose OPEN this host has refused since its rules last changed. The zero
// value is an empty set. It is safe for concurrent use.
type Refused struct {
	mu      sync.Mutex
	members map[identity.NodeID]bool
}

// Add adds a member whose session ended with code, if code is a refusal that the member may cache.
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

// Take returns the members and empties the set.
func (r *Refused) Take() []identity.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	defer clear(r.members)
	return slices.Collect(maps.Keys(r.members))
}
