package tunnel

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// rateLifetime is how long a rate stays in effect after SetRate.
	rateLifetime = 30 * time.Second
	// A datagram that would have to wait for more than maxPacingDelay is dropped.
	maxPacingDelay = 2 * time.Second
	// A packet of up to shortPacket bytes does not delay the following packets, unless it had to wait
	// itself.
	shortPacket = 400

	// ipHeaders is the size of the IPv4 and UDP headers, in bytes.
	ipHeaders = 28
	// maxWholeRelayed replaces MaxWhole on a paced route through a relay. A longer payload would be
	// split only when it is sent to the relay, and those halves are not paced.
	maxWholeRelayed = 900
)

// pacer spaces out the long packets to a peer, for a link whose queue cannot hold two of them.
type pacer struct {
	until atomic.Int64 // when the rate expires; 0 if no rate is set

	mu         sync.Mutex
	rate       int           // in bytes per second
	nextSendAt time.Duration // earliest time at which the next packet may be sent
	waiting    []*packet     // queued packets; the timer runs while there are any
	timer      *time.Timer

	passed, dropped atomic.Uint64 // the counters that Spread returns
}

// SetRate paces the long packets that Send sends to a peer. rate is in bytes per second, including all
// headers. It stays in effect for 30 s, and also applies to packets that are already queued. A rate of
// 0 ends pacing, and sends the queued packets immediately.
func (t *Tunnel) SetRate(id identity.NodeID, rate int) {
	peer := t.peer(id)
	if peer == nil || (rate == 0 && peer.pacer.until.Load() == 0) {
		return
	}
	s := &peer.pacer
	s.mu.Lock()
	defer s.mu.Unlock()
	if rate > 0 {
		s.rate = rate
		s.until.Store(int64(t.now() + rateLifetime))
		return
	}
	for len(s.waiting) > 0 {
		t.sendNext(peer)
	}
	s.until.Store(0)
}

// Spread returns the pacing counters for a peer: the bytes that were sent, including all headers, and
// the datagrams that were dropped.
func (t *Tunnel) Spread(id identity.NodeID) (passed, dropped uint64) {
	if peer := t.peer(id); peer != nil {
		return peer.pacer.passed.Load(), peer.pacer.dropped.Load()
	}
	return 0, 0
}

// isPaced reports whether a rate is in effect for a peer. The peer may be nil.
func (t *Tunnel) isPaced(to *peer) bool {
	if to == nil {
		return false
	}
	until := to.pacer.until.Load()
	return until != 0 && t.now() < time.Duration(until)
}

// sendPaced sends the packets of one datagram as soon as the rate allows. It does not block.
func (t *Tunnel) sendPaced(to *peer, packets [2]*packet) {
	s, now := &to.pacer, t.now()
	s.mu.Lock()
	defer s.mu.Unlock()

	wait := s.nextSendAt - now
	for _, p := range s.waiting {
		wait += s.transmitTime(t.sizeOnLink(to, p))
	}
	if wait > maxPacingDelay {
		s.dropped.Add(1)
	}

	for _, p := range packets {
		switch {
		case p == nil:
		case wait > maxPacingDelay:
			t.ep.pool.Put(p)
			t.stats.SendQueueFull.Add(1)
		case len(s.waiting) > 0:
			s.waiting = append(s.waiting, p)
		case now < s.nextSendAt:
			s.waiting = append(s.waiting, p)
			t.scheduleNext(to)
		default:
			size := t.sizeOnLink(to, p)
			s.passed.Add(uint64(size))
			if p.n > shortPacket {
				s.nextSendAt = now + s.transmitTime(size)
			}
			t.ep.trySend(p)
		}
	}
}

// scheduleNext sets the timer that sends the queued packets, each when it is due. The caller holds the
// pacer's mu.
func (t *Tunnel) scheduleNext(to *peer) {
	s := &to.pacer
	if s.timer != nil {
		s.timer.Reset(s.nextSendAt - t.now())
		return
	}
	s.timer = time.AfterFunc(s.nextSendAt-t.now(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.waiting) > 0 && t.now() >= s.nextSendAt {
			t.sendNext(to)
		}
		if len(s.waiting) > 0 {
			t.scheduleNext(to)
		}
	})
}

// sendNext sends the first queued packet. The caller holds the pacer's mu.
func (t *Tunnel) sendNext(to *peer) {
	s := &to.pacer
	p := s.waiting[0]
	s.waiting = slices.Delete(s.waiting, 0, 1)
	size := t.sizeOnLink(to, p)
	s.nextSendAt = t.now() + s.transmitTime(size)
	s.passed.Add(uint64(size))
	if to.route.Load() != nil { // without a route, WireGuard might hold the packet and deliver it late
		t.ep.trySend(p)
	}
}

func (s *pacer) transmitTime(size int) time.Duration {
	return time.Duration(size) * time.Second / time.Duration(s.rate)
}

// sizeOnLink returns the size of a packet on the network, in bytes, including all headers.
func (t *Tunnel) sizeOnLink(to *peer, p *packet) int {
	size := minTransport + p.n
	if route := to.route.Load(); route != nil && route.IsRelay() {
		forwarded, header := identity.NodeIDLen+size, fullHeader
		if relay := t.peer(route.Via); relay != nil {
			header = relay.headerLen(forwarded)
		}
		size = messageSize(header + forwarded)
	}
	return size + ipHeaders
}

// longestWhole returns the longest payload that is sent to a peer without being split.
func (t *Tunnel) longestWhole(to *peer) int {
	if route := to.route.Load(); route != nil && route.IsRelay() && t.isPaced(to) {
		return maxWholeRelayed
	}
	return MaxWhole
}
