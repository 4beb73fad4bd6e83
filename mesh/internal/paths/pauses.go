package paths

import (
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// pauseAfter is how long we send to a silent address before each pause.
	pauseAfter = 10 * time.Minute
	// pauseFor outlasts a router's entry for an unanswered UDP flow: 30 s on Linux, 60 s on OpenWrt.
	pauseFor = 75 * time.Second
	// maxSilent bounds the tracked addresses. Further ones are never paused.
	maxSilent = 4096
)

// pauses decides when to stop sending to a silent public address. A booting router can forward a packet
// before its NAT rule exists. It then leaves that flow untranslated until the flow has been idle for a
// while, which our retries would prevent for ever.
//
// The zero value is ready, and safe for concurrent use. Its lock is a leaf.
type pauses struct {
	mu     sync.Mutex
	silent map[netip.AddrPort]attempts
	own    []netip.Addr // this host's addresses at the last update
}

// attempts holds the times of the first and the latest attempt to send since an address was last heard.
type attempts struct{ first, latest time.Duration }

// allow records an attempt to send to an address, and reports whether the datagram may leave.
func (p *pauses) allow(now time.Duration, to netip.AddrPort) bool {
	if !IsPublic(to.Addr()) {
		return true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	a, known := p.silent[to]
	if !known && len(p.silent) >= maxSilent {
		return true
	}
	if p.silent == nil {
		p.silent = make(map[netip.AddrPort]attempts)
	}
	if !known || now-a.first >= pauseAfter+pauseFor {
		a.first = now
	}
	a.latest = now
	p.silent[to] = a
	return now-a.first < pauseAfter
}

// reset ends the pause of an address, and restarts the wait for the next one.
func (p *pauses) reset(addr netip.AddrPort) {
	if !IsPublic(addr.Addr()) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.silent, addr)
}

// update resets the addresses whose next datagram starts a new flow anyway: those that have been idle
// for as long as a pause, or all of them if this host's own addresses have changed.
func (p *pauses) update(now time.Duration, own []netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(own, p.own) {
		p.own = slices.Clone(own)
		p.silent = nil
	}
	maps.DeleteFunc(p.silent, func(_ netip.AddrPort, a attempts) bool { return now-a.latest >= pauseFor })
}
