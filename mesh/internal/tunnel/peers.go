package tunnel

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// lastInitiation says when, by the wall clock, we last sent an initiation to a key.
type lastInitiation struct {
	key identity.WireGuardKey
	at  time.Time
}

// maxRemoved bounds Tunnel.removed.
const maxRemoved = 4096

// table is what the data path reads; it is replaced whole.
type table struct {
	byID  map[identity.NodeID]*peer
	byIID map[[8]byte]*peer // by the lower half of the mesh address
}

// configureDevice gives a new device our key and the peers that were set before.
func (t *Tunnel) configureDevice(dev Device) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.device = dev
	if err := dev.SetKey(t.cfg.Private); err != nil {
		return err
	}
	for id, key := range t.keys {
		if err := t.setPeer(id, key); err != nil {
			return err
		}
	}
	return nil
}

// setPeer gives the device a peer; t.mu is held.
func (t *Tunnel) setPeer(id identity.NodeID, key identity.WireGuardKey) error {
	p := t.peer(id)
	return t.device.SetPeer(key, p, p.addr)
}

// SetPeer adds a member, or gives it another WireGuard key: the new peer takes
// its mesh address first, then the old one is removed, so that no packet finds a hole. Its
// route stays.
func (t *Tunnel) SetPeer(id identity.NodeID, key identity.WireGuardKey) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	old, had := t.keys[id]
	if had && old == key {
		return nil
	}
	p := t.peer(id)
	if p == nil {
		if clash := t.table.Load().byIID[[8]byte(id[:8])]; clash != nil {
			return fmt.Errorf("add peer %s: its mesh address is already used by %s", id, clash.id)
		}
		p = &peer{id: id, addr: t.cfg.Cluster.Address(id), initiates: t.cfg.Self.Compare(id) < 0}
		p.initiation.discard()
		if s := t.removed[id]; s.key == key {
			p.initiatedAt = s.at // the peer may still know that timestamp
		}
		delete(t.removed, id)
		t.change(func(next *table) {
			next.byID[id] = p
			next.byIID[[8]byte(id[:8])] = p
		})
	}
	if had {
		p.forgetKeys()
	}
	defer p.ready.Store(true)
	t.keys[id] = key
	if t.device == nil {
		return nil
	}
	err := t.setPeer(id, key)
	if err == nil && had {
		err = t.device.RemovePeer(old)
	}
	if err != nil {
		return fmt.Errorf("set peer %s: %w", id, err)
	}
	return nil
}

// Rekey gives the device another private key. All WireGuard sessions end. A new handshake
// begins as soon as there is something to send; a peer that does not know the new key yet
// drops it.
func (t *Tunnel) Rekey(private identity.WireGuardPrivate) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.cfg.Private = private
	t.bind.setKey(private.Public())
	clear(t.removed)
	for _, peer := range t.table.Load().byID {
		peer.forgetKeys()
	}
	if t.device == nil {
		return nil
	}
	if err := t.device.SetKey(private); err != nil {
		return fmt.Errorf("change WireGuard key: %w", err)
	}
	return nil
}

// forgetKeys forgets what was made with our or the peer's old key.
func (p *peer) forgetKeys() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initiation.discard()
	p.initiatedAt = time.Time{}
}

// RemovePeer forgets a member and its route.
func (t *Tunnel) RemovePeer(id identity.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	key, had := t.keys[id]
	if !had {
		return
	}
	delete(t.keys, id)
	if peer := t.peer(id); peer != nil {
		peer.mu.Lock()
		if !peer.initiatedAt.IsZero() {
			if len(t.removed) >= maxRemoved {
				for other := range t.removed {
					delete(t.removed, other) // any
					break
				}
			}
			t.removed[id] = lastInitiation{key, peer.initiatedAt}
		}
		peer.mu.Unlock()
	}
	t.change(func(next *table) {
		delete(next.byID, id)
		delete(next.byIID, [8]byte(id[:8]))
	})
	if t.device != nil {
		if err := t.device.RemovePeer(key); err != nil {
			t.log.Warn("remove peer failed", "node", id.Short(), "err", err)
		}
	}
}

// Peers returns the members that are peers now, in no order.
func (t *Tunnel) Peers() []identity.NodeID {
	return slices.Collect(maps.Keys(t.table.Load().byID))
}

// HasPeer reports whether the member is a peer now. While SetPeer adds it, it is none yet:
// the device would drop what is sent to it.
func (t *Tunnel) HasPeer(id identity.NodeID) bool {
	peer := t.peer(id)
	return peer != nil && peer.ready.Load()
}

// IsDirect reports whether a member is a peer with a route that is not a relay.
func (t *Tunnel) IsDirect(id identity.NodeID) bool {
	peer := t.peer(id)
	if peer == nil {
		return false
	}
	r := peer.route.Load()
	return r != nil && !r.IsRelay()
}

func (t *Tunnel) peer(id identity.NodeID) *peer { return t.table.Load().byID[id] }

// change replaces the table by a changed copy; t.mu is held.
func (t *Tunnel) change(edit func(*table)) {
	old := t.table.Load()
	next := &table{byID: maps.Clone(old.byID), byIID: maps.Clone(old.byIID)}
	edit(next)
	t.table.Store(next)
}

// AnswerWithin is how long a peer may be silent after Await, before Config.Unanswered is called.
const AnswerWithin = 250 * time.Millisecond

// responseWait is the state of the wait for a datagram from a peer. While the peer answers, the wait costs one
// timer per AnswerWithin and wakes no other goroutine.
type responseWait struct {
	since        atomic.Int64 // the first Await after the peer was last heard; 0: none
	timerRunning atomic.Bool  // a timer runs
}

// Await notes that data goes to a peer, which should acknowledge it at once. It does not block.
func (t *Tunnel) Await(id identity.NodeID) {
	peer := t.peer(id)
	if peer == nil {
		return
	}
	peer.responseWait.since.CompareAndSwap(0, int64(max(t.now(), 1)))
	if !peer.responseWait.timerRunning.Swap(true) {
		time.AfterFunc(AnswerWithin, func() { t.checkResponse(peer) })
	}
}

// Answered ends the wait of Await: the peer has answered a probe.
func (t *Tunnel) Answered(id identity.NodeID) {
	if peer := t.peer(id); peer != nil {
		peer.responseWait.since.Store(0)
	}
}

// noteReceived notes that a datagram has come from the peer.
func (p *peer) noteReceived(now time.Duration) {
	p.lastReceived.Store(int64(now))
	p.responseWait.since.Store(0)
}

// checkResponse runs on the timer's goroutine.
func (t *Tunnel) checkResponse(peer *peer) {
	peer.responseWait.timerRunning.Store(false)
	since := time.Duration(peer.responseWait.since.Load())
	switch left := since + AnswerWithin - t.now(); {
	case since == 0:
	case left <= 0:
		t.cfg.Unanswered(peer.id, since)
	case !peer.responseWait.timerRunning.Swap(true):
		time.AfterFunc(left, func() { t.checkResponse(peer) })
	}
}
