package paths

import (
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/peering"
)

// A path keeps its local address, because the member's NAT may admit only that one. But if the kernel's route has used
// that address and now uses a different one, the host has changed its uplink, as from LTE back to DSL. We then probe
// from the new address, and a response moves the path.

const (
	// sourceLifetime is how long the kernel's choice of an address is cached.
	sourceLifetime = 250 * time.Millisecond
	// steadyFor is how long a new route must last before it replaces a path that works.
	steadyFor = 25 * time.Second
	// maxTrialGap is the longest time between two probes from a new address that gets no response.
	maxTrialGap = time.Minute
)

// sourceSocket is a Socket that knows the kernel's routes.
type sourceSocket interface {
	// SourceFor returns the local address that the kernel would choose for a datagram to an address. It sends nothing.
	SourceFor(to netip.AddrPort) (netip.Addr, error)
}

// uplinks follows the kernel's choice of a local address for each direct path. base.mu guards it.
type uplinks struct {
	socket   sourceSocket // nil if the paths do not follow the kernel
	byMember map[identity.NodeID]*uplink
}

// uplink is the kernel's choice for a member's latest direct path, which may have been lost since.
type uplink struct {
	path         peering.Route
	wasPreferred bool          // the kernel has chosen path.Local at some time
	preferred    netip.Addr    // its latest choice; invalid without a route
	since        time.Duration // when that choice was first seen
	checkedAt    time.Duration
	nextTrial    time.Duration // when a working path may next be probed from preferred
}

// newUplinks follows the routes of a socket that listens on all addresses. A hub has too many members to look up their
// routes.
func newUplinks(cfg *Config) uplinks {
	u := uplinks{byMember: map[identity.NodeID]*uplink{}}
	if !cfg.Hub && cfg.Socket.LocalAddr().Addr().IsUnspecified() {
		u.socket, _ = cfg.Socket.(sourceSocket)
	}
	return u
}

// setPath records a member's new path. isOnLink says that no router lies between the two hosts.
func (u *uplinks) setPath(now time.Duration, id identity.NodeID, r peering.Route, isOnLink bool) {
	delete(u.byMember, id)
	isRouted := !isOnLink && !r.KubeSpan && !r.IsWebSocket() && r.Remote.Addr().IsGlobalUnicast()
	if u.socket != nil && isRouted && r.Local.IsValid() {
		u.byMember[id] = &uplink{path: r}
		u.lookUp(now, u.byMember[id])
	}
}

func (u *uplinks) lookUp(now time.Duration, l *uplink) {
	preferred, _ := u.socket.SourceFor(l.path.Remote) // invalid after an error
	if preferred != l.preferred {
		l.preferred, l.since, l.nextTrial = preferred, now, now+steadyFor
	}
	l.checkedAt = now
	l.wasPreferred = l.wasPreferred || preferred == l.path.Local
}

// newRoute returns the route that the kernel now prefers to r, if r is the member's latest path.
func (u *uplinks) newRoute(now time.Duration, id identity.NodeID, r peering.Route) (_ peering.Route, ok bool) {
	l := u.byMember[id]
	if l == nil || r != l.path {
		return r, false
	}
	if now-l.checkedAt >= sourceLifetime {
		u.lookUp(now, l)
	}
	r.Local = l.preferred
	return r, l.wasPreferred && l.preferred.IsValid() && r != l.path
}

// takeTrial reports whether it is time to probe from the new address although the member's path works. Each failed
// trial lengthens the wait for the next.
func (u *uplinks) takeTrial(now time.Duration, id identity.NodeID) bool {
	l := u.byMember[id]
	if now < l.nextTrial {
		return false
	}
	l.nextTrial = now + min((now-l.since-steadyFor)/2, maxTrialGap)
	return true
}

// followUplinks probes from the kernel's new address for each path whose route has changed steadyFor ago. The caller holds mu.
func (c *core) followUplinks() {
	for id := range c.uplinks.byMember {
		if c.peers[id] == nil {
			delete(c.uplinks.byMember, id)
			continue
		}
		if r, ok := c.uplinks.newRoute(c.now(), id, c.peering.Status(id).Route); ok && c.uplinks.takeTrial(c.now(), id) {
			c.apply(c.peering.ProbeFrom(c.now(), id, r))
		}
	}
}

// tryNewUplink is called for each probe on r. If the path fails after the kernel has left it, there is no reason to wait.
// For example, the new uplink's router may drop the old source address. The caller holds mu.
func (c *core) tryNewUplink(id identity.NodeID, r peering.Route) {
	if status := c.peering.Status(id); !status.Doubt && !status.Route.IsZero() {
		return
	}
	if r, ok := c.uplinks.newRoute(c.now(), id, r); ok {
		c.apply(c.peering.ProbeFrom(c.now(), id, r))
	}
}

// followMember is called for each request, which has arrived on r. A member that probes the kernel's new address has
// lost the old one. Its data may still arrive, so this host would not notice. The caller holds mu.
func (c *core) followMember(id identity.NodeID, r peering.Route) {
	path := c.peering.Status(id).Route
	if r.Local == path.Local {
		return
	}
	if preferred, ok := c.uplinks.newRoute(c.now(), id, path); ok && preferred == r {
		c.apply(c.peering.ProbeFrom(c.now(), id, r))
	}
}

// announceUplinks probes the paths that have just moved to a new uplink, so that the members follow. The caller holds mu.
func (c *core) announceUplinks() {
	for id := range c.uplinks.byMember {
		if c.peering.IsLeaving(c.now(), id) {
			c.apply(c.peering.ProbeOnce(c.now(), id))
		}
	}
}
