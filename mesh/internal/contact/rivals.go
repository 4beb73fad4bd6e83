package contact

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/join"
)

const (
	// SendRecord sends to at most maxRecentMembers addresses of members, and maxRivalAddresses addresses of
	// the rival.
	maxRecentMembers, maxRivalAddresses = 3, 4
	// reverseFor is how long handshakes from one address are reversed (see mayRespond). Later ones get a
	// normal response, because a handshake in the opposite direction may not get through. maxReversed limits
	// the size of Contact.reversedAt.
	reverseFor  = time.Second
	maxReversed = 256
)

// SendRecord begins a handshake with the most recently contacted members, and with the addresses of a rival.
// A rival is another process with this host's identity. The handshake delivers our record, and each member
// responds with the record that it holds for our identity.
func (c *Contact) SendRecord(rival []netip.AddrPort) {
	c.mu.Lock()
	targets := slices.Concat(c.recentMembers, rival[:min(len(rival), maxRivalAddresses)])
	c.mu.Unlock()
	c.try(targets)
}

// Resume contacts the members immediately. Call it after handshakes were left incomplete, or after this host
// has moved to a later epoch.
func (c *Contact) Resume() {
	c.SendRecord(nil)
	c.RetryNow()
}

// mayContinue reports whether this host may send the next message of a handshake and accept the peer. As soon
// as the peer completes the handshake, it uses this process for our identity, and disconnects from a rival.
func (c *Contact) mayContinue(r join.Result, from netip.AddrPort, local netip.Addr) bool {
	switch {
	case r.Joiner != nil:
		return c.mayRespond(r.Joiner, from, local)
	case r.Done != nil:
		c.noteRecentMember(from)
		if c.cfg.MayComplete(r.Done) {
			return true
		}
		c.cfg.Paths.Self.SeenAt(r.Done.SeenAs)
		c.noteResponse(r.Done.Record.ID(), from)
		return false
	case len(r.Reply) > 0 && r.Reply[0] == join.TypeThird:
		isActive, _ := c.cfg.IdentityState()
		return isActive
	}
	return true
}

// mayRespond is the part of mayContinue for the first message of a handshake. Only the side that begins a
// handshake learns which record the other side holds for it. A starting process needs that record to detect a
// rival. So it reverses the handshake: instead of responding, it begins a handshake of its own.
func (c *Contact) mayRespond(joiner *join.Joiner, from netip.AddrPort, local netip.Addr) bool {
	c.cfg.OnJoiner(joiner.Record)
	isActive, isStarting := c.cfg.IdentityState()
	wantsReversal := isStarting && !joiner.Starting && !joiner.Old
	switch {
	case joiner.Record.ID() == c.cfg.Self:
		return true // the response shows the rival that this process is running
	case !isActive:
		c.noteRecentMember(from)
		return false
	case !wantsReversal || !c.mayReverse(from):
		return true
	}
	c.tryWith(from, local, 0)
	return false
}

func (c *Contact) mayReverse(from netip.AddrPort) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, known := c.reversedAt[from]
	if !known && len(c.reversedAt) < maxReversed {
		c.reversedAt[from] = c.now()
		return true
	}
	return known && c.now()-first < reverseFor
}

func (c *Contact) noteRecentMember(addr netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.recentMembers = slices.Insert(slices.DeleteFunc(c.recentMembers, func(a netip.AddrPort) bool { return a == addr }), 0, addr)
	c.recentMembers = c.recentMembers[:min(len(c.recentMembers), maxRecentMembers)]
}
