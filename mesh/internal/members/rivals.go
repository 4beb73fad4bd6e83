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

// MayComplete reports whether this process may complete a handshake. It first checks the record that the peer
// holds for our identity, because the completed handshake would make the peer replace a rival with this
// process.
func (m *Members) MayComplete(peer *join.Peer) (may bool) {
	m.withLock(func() {
		m.own.seenAs = peer.SeenAs
		if held := peer.TheirRecordOfUs; held != nil {
			s := m.heldSighting(*held)
			s.hasEnded = s.hasEnded || peer.TheirStateOfUs == join.HeldDead
			s.isForwarded = peer.TheirStateOfUs != join.HeldUnknown
			m.observe(s)
		}
		may = m.own.claim.state == active
	})
	return may
}

// heldSighting returns the sighting for a record of our identity that a member holds. The caller holds mu.
func (m *Members) heldSighting(held roster.Signed) sighting {
	record := held.Record()
	return sighting{record: record, isHeld: true, hasEnded: record.Leaving || hadSameAddress(record, m.own.Record, m.own.seenAs)}
}

// HandleDuplicate handles the record of a rival that has just responded to a handshake.
func (m *Members) HandleDuplicate(s roster.Signed) {
	m.withLock(func() { m.observe(sighting{record: s.Record(), isFromHandshake: true}) })
}

// observe passes a record of our identity to the claim, unless this process signed it. The caller holds mu.
func (m *Members) observe(s sighting) {
	if s.record.Start == m.own.Start {
		return
	}
	previous := m.own.claim.state
	m.react(previous, m.own.claim.observe(m.now(), m.own.Record, s))
}

// react carries out a decision of the claim. previous is the claim's state before that decision. The caller
// holds mu.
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

// claimLoop runs the timers of the claim until ctx ends. No timer runs while this process is active and
// serving.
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
			m.cfg.OnChange() // serveDelay may have ended
		}
	}
}

// IdentityState reports whether this process may use its identity. isStarting is true while the process is
// not active, or has yet to learn from a member whether it has a rival.
func (m *Members) IdentityState() (isActive, isStarting bool) {
	m.withLock(func() {
		c := &m.own.claim
		isActive = c.state == active
		// An identity in its first epoch was created by this process, so this process cannot be a clone.
		mayBeClone := !c.hasMetMember && m.own.Epoch > 1
		isStarting = !isActive || mayBeClone
	})
	return isActive, isStarting
}

// MayServe reports whether this process may serve the streams of other members now. If it may not, the caller
// refuses a stream when yielded is true, and otherwise delays the stream.
func (m *Members) MayServe() (mayServe, yielded bool) {
	m.withLock(func() {
		mayServe = m.own.claim.mayServe(m.now())
		yielded = m.own.claim.state == waiting
	})
	return mayServe, yielded
}

// Winner returns the addresses of the rival to which this process has yielded. ok is false if it has not
// yielded.
func (m *Members) Winner() (addresses []netip.Addr, ok bool) {
	m.withLock(func() {
		if c := &m.own.claim; c.state == waiting {
			addresses, ok = distinctAddresses(c.winner.record, m.own.Record), true
		}
	})
	return addresses, ok
}

// IsStateOutdated reports whether a member knew of a start of this host that is missing from the state
// directory.
func (m *Members) IsStateOutdated() (is bool) {
	m.withLock(func() { is = m.own.isStateOutdated })
	return is
}

// AcceptBoard declares that the current hardware is this host's own. It clears Claim.OtherBoard.
func (m *Members) AcceptBoard() {
	m.withLock(func() {
		if m.own.claim.otherBoard {
			m.own.claim.otherBoard = false
			m.publish()
			m.Changed()
		}
	})
}

// HeldState returns what a handshake reports about the process whose record this host holds for a member:
// either that it is dead (HeldDead), or that this host forwards challenges to it (HeldAsked).
func (m *Members) HeldState(id identity.NodeID) join.HeldState {
	state := join.HeldAsked
	m.withLock(func() {
		if l := m.liveness[id]; l.gossipDead && !l.pathResponds {
			state = join.HeldDead
		}
	})
	return state
}
