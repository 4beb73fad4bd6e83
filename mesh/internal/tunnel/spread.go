package tunnel

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// rateLife is how long SetRate counts.
	rateLife = 30 * time.Second
	// A datagram that would wait for more than maxSpread is dropped.
	maxSpread = 2 * time.Second
	// A packet of up to shortPacket bytes holds up no other, unless it has had to wait itself.
	shortPacket = 400

	// ipHeaders is what IPv4 and UDP add, bytes.
	ipHeaders = 28
	// A payload of more than maxWholeRelayed is cut on its way to the relay, where the halves are not spread.
	maxWholeRelayed = 900
)

// spreader keeps the long packets to a peer apart, for a line whose queue cannot hold two of them.
type spreader struct {
	until atomic.Int64 // when rate ends

	mu      sync.Mutex
	rate    int           // bytes/s
	free    time.Duration // when the next packet may leave
	waiting []*packet     // a timer runs while there are any
	timer   *time.Timer

	passed, dropped atomic.Uint64 // see Spread
}

// SetRate spreads the long packets of Send to a peer at a rate, in bytes/s with all headers. That lasts for
// 30 s, and holds for the packets that wait too. 0: they leave at once.
func (t *Tunnel) SetRate(id identity.NodeID, rate int) {
	peer := t.peer(id)
	if peer == nil || rate == 0 && peer.spread.until.Load() == 0 {
		return
	}
	s := &peer.spread
	s.mu.Lock()
	defer s.mu.Unlock()
	if rate > 0 {
		s.rate = rate
		s.until.Store(int64(t.now() + rateLife))
		return
	}
	for len(s.waiting) > 0 {
		t.sendNext(peer)
	}
	s.until.Store(0)
}

// Spread returns how many bytes SetRate has let pass to a peer, with all headers, and how many datagrams it
// has dropped.
func (t *Tunnel) Spread(id identity.NodeID) (passed, dropped uint64) {
	if peer := t.peer(id); peer != nil {
		return peer.spread.passed.Load(), peer.spread.dropped.Load()
	}
	return 0, 0
}

// isSpread reports whether SetRate counts for a peer, which may be nil.
func (t *Tunnel) isSpread(to *peer) bool {
	if to == nil {
		return false
	}
	until := to.spread.until.Load()
	return until != 0 && t.now() < time.Duration(until)
}

// sendSpread sends the packets of one datagram when it is their turn. It does not wait.
func (t *Tunnel) sendSpread(to *peer, packets [2]*packet) {
	s, now := &to.spread, t.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	wait := s.free - now
	for _, p := range s.waiting {
		wait += s.timeOf(sizeOnLine(to, p))
	}
	if wait > maxSpread {
		s.dropped.Add(1)
	}
	for _, p := range packets {
		switch {
		case p == nil:
		case wait > maxSpread:
			t.ep.pool.Put(p)
			t.stats.SendQueueFull.Add(1)
		case len(s.waiting) > 0:
			s.waiting = append(s.waiting, p)
		case now < s.free:
			s.waiting = append(s.waiting, p)
			t.awaitTurn(to)
		default:
			size := sizeOnLine(to, p)
			if s.passed.Add(uint64(size)); p.n > shortPacket {
				s.free = now + s.timeOf(size)
			}
			t.ep.trySend(p)
		}
	}
}

// awaitTurn sends the first packet that waits when it is its turn, and then the others. The spreader's mu is held.
func (t *Tunnel) awaitTurn(to *peer) {
	s := &to.spread
	if s.timer != nil {
		s.timer.Reset(s.free - t.now())
		return
	}
	s.timer = time.AfterFunc(s.free-t.now(), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if len(s.waiting) > 0 && t.now() >= s.free {
			t.sendNext(to)
		}
		if len(s.waiting) > 0 {
			t.awaitTurn(to)
		}
	})
}

// sendNext sends the first packet that waits. The spreader's mu is held.
func (t *Tunnel) sendNext(to *peer) {
	s := &to.spread
	p := s.waiting[0]
	s.waiting = slices.Delete(s.waiting, 0, 1)
	size := sizeOnLine(to, p)
	s.free = t.now() + s.timeOf(size)
	s.passed.Add(uint64(size))
	if to.route.Load() != nil { // else WireGuard might keep it for a later path
		t.ep.trySend(p)
	}
}

func (s *spreader) timeOf(size int) time.Duration {
	return time.Duration(size) * time.Second / time.Duration(s.rate)
}

// sizeOnLine returns the bytes of a packet with all headers.
func sizeOnLine(to *peer, p *packet) int {
	size := minTransport + p.n
	if route := to.route.Load(); route != nil && route.IsRelay() {
		size = WireSize(identity.NodeIDLen + size)
	}
	return size + ipHeaders
}

// longestWhole returns the longest payload that is not cut on the way to a peer.
func (t *Tunnel) longestWhole(to *peer) int {
	if route := to.route.Load(); route != nil && route.IsRelay() && t.isSpread(to) {
		return maxWholeRelayed
	}
	return MaxWhole
}
