package tunnel

import (
	"fmt"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// lastInitiation records the wall-clock time of our last initiation to a peer's key.
type lastInitiation struct {
	key identity.WireGuardKey
	at  time.Time
}

// maxRemoved is the maximum number of entries in Tunnel.removed.
const maxRemoved = 4096

// table holds the peers for the data path, which reads it without a lock. A change replaces the whole
// table.
type table struct {
	byID  map[identity.NodeID]*peer
	byIID map[[8]byte]*peer // keyed by the interface ID, which is the lower half of the mesh address
}

// configureDevice gives a new device our key and the peers that were set before Run.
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

// setPeer adds a peer to the device. The caller holds t.mu.
func (t *Tunnel) setPeer(id identity.NodeID, key identity.WireGuardKey) error {
	p := t.peer(id)
	return t.device.SetPeer(key, p, t.cfg.Cluster.Address(id))
}

// SetPeer adds a member, or changes its WireGuard key. When the key changes, the allowed IPs move to
// the new key before the old key is removed, so that every packet finds a peer. The member's route
// stays the same.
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
		p = &peer{id: id, addr: newMeshAddr(t.cfg.Cluster.Address(id)), initiates: t.cfg.Self.Compare(id) < 0}
		p.initiation.discard()
		if s := t.removed[id]; s.key == key {
			p.initiatedAt = s.at // the peer may still remember that timestamp
		}
		delete(t.removed, id)
		t.change(func(next *table) {
			next.byID[id] = p
			next.byIID[[8]byte(id[:8])] = p
		})
	}

	if had {
		p.forgetKeys()
		// The member may run an older version now. Reset this last, because the device delivers
		// packets from the previous process until it has removed the old key.
		defer p.usesCompact.Store(false)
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

// Rekey replaces our private key, which ends all WireGuard sessions. A new handshake begins as soon as
// there is something to send. A peer that does not know the new key yet drops that handshake.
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

// forgetKeys discards the handshake state after our key or the peer's key has changed.
func (p *peer) forgetKeys() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.initiation.discard()
	p.initiatedAt = time.Time{}
}

// headerLen returns the length of the header for a payload to the peer. Both lengths are in bytes.
func (p *peer) headerLen(payload int) int {
	if payload >= minCompactPayload && p.usesCompact.Load() {
		return compactHeader
	}
	return fullHeader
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
					delete(t.removed, other) // evict an arbitrary entry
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

// Peers returns the current peers, in no particular order.
func (t *Tunnel) Peers() []identity.NodeID {
	return slices.Collect(maps.Keys(t.table.Load().byID))
}

// HasPeer reports whether the member is a peer. It returns false while SetPeer is still adding the
// member, because the device would drop packets for it.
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

// change applies edit to a copy of the table, and then replaces the table with the copy. The caller
// holds t.mu.
func (t *Tunnel) change(edit func(*table)) {
	old := t.table.Load()
	next := &table{byID: maps.Clone(old.byID), byIID: maps.Clone(old.byIID)}
	edit(next)
	t.table.Store(next)
}

// AnswerWithin is how long a peer may be silent after Await, before Config.Unanswered is called.
const AnswerWithin = 250 * time.Millisecond

// responseWait tracks the wait for a datagram from a peer. As long as the peer responds, it costs one
// timer per AnswerWithin, and wakes no other goroutine.
type responseWait struct {
	since        atomic.Int64 // time of the first Await since the peer's last datagram; 0 if we are not waiting
	timerRunning atomic.Bool
}

// Await records that we are sending data that the peer should acknowledge immediately. If nothing
// arrives within AnswerWithin, the tunnel calls Config.Unanswered. Await does not block.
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

// NoteProbeResponse ends the wait that Await started. Call it when the peer has responded to a probe.
func (t *Tunnel) NoteProbeResponse(id identity.NodeID) {
	if peer := t.peer(id); peer != nil {
		peer.responseWait.since.Store(0)
	}
}

// noteReceived records that a datagram has arrived from the peer.
func (p *peer) noteReceived(now time.Duration) {
	p.lastReceived.Store(int64(now))
	p.responseWait.since.Store(0)
}

// checkResponse calls Config.Unanswered if the wait has timed out, and restarts the timer if time
// remains. It runs on the timer's goroutine.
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
