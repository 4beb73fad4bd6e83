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
	// pauseFor is the length of a pause. It is longer than a router keeps the entry of a UDP flow
	// without responses: 30 s on Linux, and 60 s on OpenWrt.
	pauseFor = 75 * time.Second
	// maxSilent is the maximum number of tracked addresses. Addresses beyond this limit are never
	// paused.
	maxSilent = 4096
)

// pauses decides when to stop sending to a silent public address for a while. A router that is booting
// can forward a packet before its NAT rule exists. It then leaves that flow untranslated until the flow
// has been idle for some time. Without a pause, our retries would keep the broken flow alive for ever.
//
// The zero value is ready to use, and is safe for concurrent use. No other lock is acquired while mu is
// held.
type pauses struct {
	mu     sync.Mutex
	silent map[netip.AddrPort]attempts
	own    []netip.Addr // this host's addresses at the last update
}

// attempts holds the times of the first and the latest attempt to send to an address. It is reset when a
// datagram arrives from the address, and when a pause ends.
type attempts struct{ first, latest time.Duration }

// allow records an attempt to send to an address, and reports whether the datagram may be sent.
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

// update resets the addresses whose next datagram starts a new flow anyway. These are the addresses that
// have been idle for as long as a pause. If this host's own addresses have changed, it resets all
// addresses.
func (p *pauses) update(now time.Duration, own []netip.Addr) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !slices.Equal(own, p.own) {
		p.own = slices.Clone(own)
		p.silent = nil
	}
	maps.DeleteFunc(p.silent, func(_ netip.AddrPort, a attempts) bool { return now-a.latest >= pauseFor })
}
