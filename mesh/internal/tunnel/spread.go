package tunnel

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// rateLifetime is how long SetRate counts.
	rateLifetime = 30 * time.Second
	// A datagram that would wait for more than maxSpread is dropped.
	maxPacingDelay = 2 * time.Second
	// A packet of up to shortPacket bytes holds up no other, unless it has had to wait itself.
	shortPacket = 400

	// ipHeaders is what IPv4 and UDP add, bytes.
	ipHeaders = 28
	// A payload of more than maxWholeRelayed is cut on its way to the relay, where the halves are not spread.
	maxWholeRelayed = 900
)

// pacer keeps the long packets to a peer apart, for a line whose queue cannot hold two of them.
type pacer struct {
	until atomic.Int64 // when rate ends

	mu         sync.Mutex
	rate       int           // bytes/s
	nextSendAt time.Duration // when the next packet may leave
	waiting    []*packet     // a timer runs while there are any
	timer      *time.Timer

	passed, dropped atomic.Uint64 // see Spread
}

// SetRate spreads the long packets of Send to a peer at a rate, in bytes/s with all headers. That lasts for
// 30 s, and holds for the packets that wait too. 0: they leave at once.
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

// Spread returns how many bytes SetRate has let pass to a peer, with all headers, and how many datagrams it
// has dropped.
func (t *Tunnel) Spread(id identity.NodeID) (passed, dropped uint64) {
	if peer := t.peer(id); peer != nil {
		return peer.pacer.passed.Load(), peer.pacer.dropped.Load()
	}
	return 0, 0
}

// isPaced reports whether SetRate counts for a peer, which may be nil.
func (t *Tunnel) isPaced(to *peer) bool {
	if to == nil {
		return false
	}
	until := to.pacer.until.Load()
	return until != 0 && t.now() < time.Duration(until)
}

// sendPaced sends the packets of one datagram when it is their turn. It does not wait.
func (t *Tunnel) sendPaced(to *peer, packets [2]*packet) {
	s, now := &to.pacer, t.now()
	s.mu.Lock()
	defer s.mu.Unlock()
	wait := s.nextSendAt - now
	for _, p := range s.waiting {
		wait += s.transmitTime(sizeOnLink(to, p))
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
			size := sizeOnLink(to, p)
			s.passed.Add(uint64(size))
			if p.n > shortPacket {
				s.nextSendAt = now + s.transmitTime(size)
			}
			t.ep.trySend(p)
		}
	}
}

// scheduleNext sends the first packet that waits when it is its turn, and then the others. The spreader's mu is held.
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

// sendNext sends the first packet that waits. The spreader's mu is held.
func (t *Tunnel) sendNext(to *peer) {
	s := &to.pacer
	p := s.waiting[0]
	s.waiting = slices.Delete(s.waiting, 0, 1)
	size := sizeOnLink(to, p)
	s.nextSendAt = t.now() + s.transmitTime(size)
	s.passed.Add(uint64(size))
	if to.route.Load() != nil { // else WireGuard might keep it for a later path
		t.ep.trySend(p)
	}
}

func (s *pacer) transmitTime(size int) time.Duration {
	return time.Duration(size) * time.Second / time.Duration(s.rate)
}

// sizeOnLink returns the bytes of a packet with all headers.
func sizeOnLink(to *peer, p *packet) int {
	size := minTransport + p.n
	if route := to.route.Load(); route != nil && route.IsRelay() {
		size = WireSize(identity.NodeIDLen + size)
	}
	return size + ipHeaders
}

// longestWhole returns the longest payload that is not cut on the way to a peer.
func (t *Tunnel) longestWhole(to *peer) int {
	if route := to.route.Load(); route != nil && route.IsRelay() && t.isPaced(to) {
		return maxWholeRelayed
	}
	return MaxWhole
}
