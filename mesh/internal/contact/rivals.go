package contact

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/join"
)

const (
	// maxWitnesses bounds the addresses of members to which Ask sends, maxRivalAddresses those of
	// the rival.
	maxWitnesses, maxRivalAddresses = 3, 4
	// turnFor is how long a handshake from one address is turned round. Later ones are answered:
	// the way back may not work. maxTurned bounds the addresses that are remembered for that.
	turnFor   = time.Second
	maxTurned = 256
)

// Ask begins a handshake with the members that answered last, and with a rival: another process
// that has this node's identity. They get this node's record by it, and answer with what they hold.
func (c *Contact) Ask(rival []netip.AddrPort) {
	c.mu.Lock()
	targets := slices.Concat(c.witnesses, rival[:min(len(rival), maxRivalAddresses)])
	c.mu.Unlock()
	c.try(targets)
}

// Resume makes contact at once, after handshakes were left incomplete or this node's record has
// overtaken another.
func (c *Contact) Resume() {
	c.Ask(nil)
	c.Again()
}

// mayGoOn reports whether the reply of a handshake may be sent, and its peer taken. The peer takes
// this process for the node as soon as it has that reply, and drops a rival that it talks with.
func (c *Contact) mayGoOn(r join.Result, from netip.AddrPort, local netip.Addr) bool {
	switch {
	case r.Joiner != nil:
		return c.mayAnswer(r.Joiner, from, local)
	case r.Done != nil:
		c.noteWitness(from)
		if c.cfg.MayComplete(r.Done) {
			return true
		}
		c.cfg.Paths.Self.SeenAt(r.Done.SeenAs)
		c.answered(r.Done.Record.ID(), from)
		return false
	case len(r.Reply) > 0 && r.Reply[0] == join.TypeThird:
		holds, _ := c.cfg.Standing()
		return holds
	}
	return true
}

// mayAnswer is mayGoOn for a first message. Only the side that begins a handshake learns which record
// the other holds of it. So a process that is starting turns the handshake round: it begins its own.
func (c *Contact) mayAnswer(joiner *join.Joiner, from netip.AddrPort, local netip.Addr) bool {
	c.cfg.OnJoiner(joiner.Record)
	holds, starting := c.cfg.Standing()
	switch {
	case joiner.Record.ID() == c.cfg.Self:
		return true // the answer shows a rival that this process runs
	case !holds:
		c.noteWitness(from)
		return false
	case !starting || joiner.Starting || joiner.Old || !c.mayTurn(from):
		return true
	}
	c.tryWith(from, local, 0)
	return false
}

func (c *Contact) mayTurn(from netip.AddrPort) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	first, known := c.turned[from]
	if !known && len(c.turned) < maxTurned {
		c.turned[from] = c.now()
		return true
	}
	return known && c.now()-first < turnFor
}

func (c *Contact) noteWitness(addr netip.AddrPort) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.witnesses = slices.Insert(slices.DeleteFunc(c.witnesses, func(a netip.AddrPort) bool { return a == addr }), 0, addr)
	c.witnesses = c.witnesses[:min(len(c.witnesses), maxWitnesses)]
}
