package members

import (
	"context"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/roster"
)

// MayComplete looks at the record of this node that the peer of a handshake holds. It reports
// whether this process may complete the handshake: the peer would take it for the node then.
func (m *Members) MayComplete(peer *join.Peer) (may bool) {
	m.withLock(func() {
		m.own.seenAs = peer.SeenAs
		if held := peer.TheirRecordOfUs; held != nil {
			s := m.heldSighting(*held)
			s.hasEnded = s.hasEnded || peer.TakesUsFor == join.HeldDead
			s.isForwarded = peer.TakesUsFor != join.HeldUnknown
			m.observe(s)
		}
		may = m.own.claim.state == active
	})
	return may
}

// heldSighting describes a record of this node that a member holds; mu is held.
func (m *Members) heldSighting(held roster.Signed) sighting {
	record := held.Record()
	return sighting{record: record, isHeld: true, hasEnded: record.Leaving || hadSameAddress(record, m.own.Record, m.own.seenAs)}
}

// HandleDuplicate takes the record of another process with this node's identity, which has just
// answered a handshake.
func (m *Members) HandleDuplicate(s roster.Signed) {
	m.withLock(func() { m.observe(sighting{record: s.Record(), isFromHandshake: true}) })
}

// observe judges a record of this node; mu is held.
func (m *Members) observe(s sighting) {
	if s.record.Start == m.own.Start {
		return
	}
	previous := m.own.claim.state
	m.react(previous, m.own.claim.observe(m.now(), m.own.Record, s))
}

// react carries out what the claim has decided. was is its standing before. mu is held.
func (m *Members) react(previous claimState, r reaction) {
	c := &m.own.claim
	switch {
	case c.state == waiting && previous != waiting:
		m.log.Error("another host is running with this host's identity, so this one is staying out of the cluster", "node", m.self.Short())
	case c.state != waiting && previous == waiting:
		m.log.Info("the other host with this host's identity is gone, so this one is joining the cluster", "node", m.self.Short())
	case r.epoch > 0 && r.rekey:
		m.log.Warn("another process has used this host's identity, continuing in a later epoch", "epoch", r.epoch, "was", m.own.Epoch)
	case r.epoch > 0:
		m.own.isStateOutdated = true
		m.log.Warn("state directory is older than the mesh remembers, continuing in a later epoch", "epoch", r.epoch, "was", m.own.Epoch)
	}
	if r.epoch > 0 {
		m.setEpoch(r.epoch)
	}
	if r.rekey {
		m.afterUnlock(m.cfg.Rekey)
	}
	if r.sign {
		m.publish()
	}
	if r.send {
		addresses := c.rivalAddresses()
		m.afterUnlock(func() { m.cfg.SendRecord(addresses) })
	}
	if r.reconnect {
		m.afterUnlock(m.cfg.OnOutdated)
	}
	if c.state != previous {
		m.Changed()
		chans.Signal(m.claimChanged)
	}
}

// claimLoop asks rivals when it is due. It sleeps while this process holds its identity.
func (m *Members) claimLoop(ctx context.Context) {
	for {
		var due <-chan time.Time
		m.withLock(func() {
			c := &m.own.claim
			previous := c.state
			m.react(previous, c.tick(m.now(), m.own.Record))
			if at, ok := c.nextTick(m.now()); ok {
				due = time.After(at - m.now())
			}
		})
		select {
		case <-ctx.Done():
			return
		case <-m.claimChanged:
		case <-due:
			m.cfg.OnChange() // the probation may have ended
		}
	}
}

// IdentityState reports whether this process may speak as its node, and whether it has yet to learn
// from a member if another process does.
func (m *Members) IdentityState() (isActive, isStarting bool) {
	m.withLock(func() {
		c := &m.own.claim
		isActive = c.state == active
		// An identity in its first epoch has never been on another disk.
		mayBeClone := !c.hasMetMember && m.own.Epoch > 1
		isStarting = !isActive || mayBeClone
	})
	return isActive, isStarting
}

// MayServe reports whether streams of other members may be answered now. If not, they are refused
// if yielded, and else wait for a moment.
func (m *Members) MayServe() (mayServe, yielded bool) {
	m.withLock(func() {
		mayServe = m.own.claim.mayServe(m.now())
		yielded = m.own.claim.state == waiting
	})
	return mayServe, yielded
}

// Winner returns the addresses of the process to which this one has yielded. ok is false if it
// has not.
func (m *Members) Winner() (addresses []netip.Addr, ok bool) {
	m.withLock(func() {
		if c := &m.own.claim; c.state == waiting {
			addresses, ok = distinctAddresses(c.winner.record, m.own.Record), true
		}
	})
	return addresses, ok
}

// IsStateOutdated reports whether a member knew of a start of this node that the state directory had not recorded.
func (m *Members) IsStateOutdated() (is bool) {
	m.withLock(func() { is = m.own.isStateOutdated })
	return is
}

// AcceptBoard makes the board that this process runs on the node's own.
func (m *Members) AcceptBoard() {
	m.withLock(func() {
		if m.own.claim.otherBoard {
			m.own.claim.otherBoard = false
			m.publish()
			m.Changed()
		}
	})
}

// HeldState says what this node thinks of the process whose record it holds of a member.
func (m *Members) HeldState(id identity.NodeID) join.HeldState {
	state := join.HeldAsked
	m.withLock(func() {
		if l := m.liveness[id]; l.gossipDead && !l.pathResponds {
			state = join.HeldDead
		}
	})
	return state
}
