package quicnet

import (
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

// connectionKey has all that decides which connection of a pair is used.
type connectionKey struct {
	instance instance
	round    uint64
	floor    uint64          // the dialer has given up connections below this round; 0: unknown
	dialer   identity.NodeID // the side that dialed
}

// pair chooses among the connections to one peer. It is a pure machine. The type
// parameter C lets its tests run without real connections. The mutex of its owner
// guards it.
type pair[C comparable] struct {
	connections []entry[C] // in the order of add; at most one of each dialer
	attempted   uint64     // highest round that we have dialed with; never goes back
	established uint64     // highest round of a complete connection to instance
	instance    instance   // of the last connection
}

type entry[C comparable] struct {
	connection C
	key        connectionKey
}

// next returns round and floor for a new dial, and the instance of the peer that the
// floor is about. It is called when there is no connection or only an expiring one, so all
// rounds so far are given up.
func (p *pair[C]) next() (round, floor uint64, acceptor instance) {
	p.attempted = max(p.attempted, p.established) + 1
	return p.attempted, p.established + 1, p.instance
}

// add adds a new connection. It returns the connections that are not of the pair any
// more; the caller closes them. One of them may be the new one itself: of each dialer
// only the connection with the highest round stays. So a peer cannot make us keep more
// than two connections with their streams.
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
	// Callers may be ranging over the old slice.
	p.connections = slices.DeleteFunc(slices.Clone(p.connections), func(e entry[C]) bool { return e.connection == connection })
}

// current returns the connection for new streams.
func (p *pair[C]) current() (connection C, ok bool) {
	best := -1
	for i, e := range p.connections {
		if best < 0 || !p.connections[best].key.preferredTo(e.key) {
			best = i // if two are equal, the one added last
		}
	}
	if best < 0 {
		return connection, false
	}
	return p.connections[best].connection, true
}

// preferredTo reports whether a connection is better than another one to the same
// instance. The higher round is better; if the rounds are equal, the one that the
// smaller NodeID has dialed.
func (k connectionKey) preferredTo(other connectionKey) bool {
	if k.round != other.round {
		return k.round > other.round
	}
	return k.dialer.Compare(other.dialer) < 0
}
