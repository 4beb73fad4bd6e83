package quicnet

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// Connection describes the connection to one member.
type Connection struct {
	Node     identity.NodeID
	Dialed   bool          // this node initiated the connection
	Age      time.Duration // time since the handshake
	RTT      time.Duration // smoothed; 0 until measured
	Streams  int           // streams that are open or waiting for Accept
	Draining int           // number of superseded connections that are still finishing their streams
	Sent     uint64        // bytes of QUIC packets, including retransmissions
	Received uint64        // bytes of QUIC packets
}

// Connections returns the connections, sorted by NodeID.
func (n *Net) Connections() []Connection {
	now := time.Now()
	n.mu.Lock()
	var out []Connection
	var links []*connection
	for node, p := range n.peers {
		c, ok := p.pair.current()
		if !ok {
			continue
		}
		links = append(links, c)
		out = append(out, Connection{
			Node:     node,
			Dialed:   c.key.dialer == n.self,
			Age:      now.Sub(c.since),
			Streams:  c.streams,
			Draining: len(p.pair.connections) - 1,
		})
	}
	n.mu.Unlock()

	for i, c := range links {
		s := c.conn.ConnectionStats()
		out[i].RTT, out[i].Sent, out[i].Received = s.SmoothedRTT, s.BytesSent, s.BytesReceived
	}
	slices.SortFunc(out, func(a, b Connection) int { return a.Node.Compare(b.Node) })
	return out
}

// SetRound sets the round number of the last dial to a member. Each dial has a higher round than the one before.
func (n *Net) SetRound(node identity.NodeID, round uint64) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.peer(node).pair.attempted = round
}
