package contact

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/join"
)

const (
	// maxRecentMembers bounds the addresses of members to which Ask sends, maxRivalAddresses those of
	// the rival.
	maxRecentMembers, maxRivalAddresses = 3, 4
	// reverseFor is how long a handshake from one address is turned round. Later ones are answered:
	// the way back may not work. maxTurned bounds the addresses that are remembered for that.
	reverseFor  = time.Second
	maxReversed = 256
)

// SendRecord begins a handshake with the members that answered last, and with a rival: another process
// that has this node's identity. They get this node's record by it, and answer with what they hold.
func (c *Contact) SendRecord(rival []netip.AddrPort) {
	c.mu.Lock()
	targets := slices.Concat(c.recentMembers, rival[:min(len(rival), maxRivalAddresses)])
	c.mu.Unlock()
	c.try(targets)
}

// Resume makes contact at once, after handshakes were left incomplete or this node's record has
// overtaken another.
func (c *Contact) Resume() {
	c.SendRecord(nil)
	c.RetryNow()
}

// mayContinue reports whether the reply of a handshake may be sent, and its peer taken. The peer takes
// this process for the node as soon as it has that reply, and drops a rival that it talks with.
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

// mayRespond is mayGoOn for a first message. Only the side that begins a handshake learns which record
// the other holds of it. So a process that is starting turns the handshake round: it begins its own.
func (c *Contact) mayRespond(joiner *join.Joiner, from netip.AddrPort, local netip.Addr) bool {
	c.cfg.OnJoiner(joiner.Record)
	isActive, isStarting := c.cfg.IdentityState()
	wantsReversal := isStarting && !joiner.Starting && !joiner.Old
	switch {
	case joiner.Record.ID() == c.cfg.Self:
		return true // the answer shows a rival that this process runs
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
