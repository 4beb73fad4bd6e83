package quicnet

import (
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

// connectionKey holds the values that decide which of the connections to a peer is used.
type connectionKey struct {
	instance instance
	round    uint64
	floor    uint64          // the dialer has given up all connections below this round; 0 if unknown
	dialer   identity.NodeID // the side that dialed
}

// pair chooses among the connections to one peer. It does no I/O, and the type parameter C lets tests
// run without real connections. Net.mu guards it.
type pair[C comparable] struct {
	connections []entry[C] // oldest first; at most one for each dialer
	attempted   uint64     // highest round that we have dialed with; never decreases
	established uint64     // highest round of any connection established with the peer's current instance
	instance    instance   // the peer's instance, as of the last connection
}

type entry[C comparable] struct {
	connection C
	key        connectionKey
}

// next returns the round and the floor for a new dial, and the peer instance that the floor refers to.
// It is called only when there is no usable connection, so the floor gives up all earlier rounds.
func (p *pair[C]) next() (round, floor uint64, acceptor instance) {
	p.attempted = max(p.attempted, p.established) + 1
	return p.attempted, p.established + 1, p.instance
}

// add adds a new connection. It returns the connections that it has removed, which the caller must
// close. Only the connection with the highest round is retained for each dialer, so the result may
// include the new connection itself. A peer therefore cannot make us hold more than two connections and
// their streams.
func (p *pair[C]) add(connection C, key connectionKey) (replaced []C) {
	if key.instance != p.instance {
		p.instance = key.instance
		p.established = 0
	}
	p.established = max(p.established, key.round)

	kept, outdated := p.connections[:0:0], false
	for _, e := range p.connections {
		restarted := e.key.instance != key.instance
		givenUp := e.key.dialer != key.dialer && e.key.round < key.floor
		superseded := e.key.dialer == key.dialer && e.key.round <= key.round
		if restarted || givenUp || superseded {
			replaced = append(replaced, e.connection)
			continue
		}
		kept = append(kept, e)
		outdated = outdated || e.key.dialer == key.dialer
	}
	p.connections = kept

	if outdated {
		return append(replaced, connection)
	}
	p.connections = append(p.connections, entry[C]{connection, key})
	return replaced
}

// remove forgets a connection that has ended.
func (p *pair[C]) remove(connection C) {
	// Copy the slice, because callers may be iterating over it.
	p.connections = slices.DeleteFunc(slices.Clone(p.connections), func(e entry[C]) bool { return e.connection == connection })
}

// current returns the connection for new streams.
func (p *pair[C]) current() (connection C, ok bool) {
	best := -1
	for i, e := range p.connections {
		if best < 0 || !p.connections[best].key.preferredTo(e.key) {
			best = i // on a tie, the connection that was added last wins
		}
	}
	if best < 0 {
		return connection, false
	}
	return p.connections[best].connection, true
}

// preferredTo reports whether a connection is better than another connection to the same instance. The
// higher round wins. If the rounds are equal, the connection that the smaller NodeID dialed wins.
func (k connectionKey) preferredTo(other connectionKey) bool {
	if k.round != other.round {
		return k.round > other.round
	}
	return k.dialer.Compare(other.dialer) < 0
}
