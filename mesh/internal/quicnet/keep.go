package quicnet

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// The package comment explains which connections are kept.
const (
	// keptIdleTimeout is the idle timeout that we offer in the QUIC handshake. It ends an unused kept
	// connection.
	keptIdleTimeout = 24 * time.Hour
	// idleChecks is how many times per idleTimeout Run checks for silent connections.
	idleChecks = 10
	// keepProtocol is the protocol of an empty stream whose only effect is to mark its connection as
	// kept.
	keepProtocol = "keep/1"

	// ageSize is the size of the connection age that follows a stream header, in bytes.
	ageSize = 4
	// maxLagChange is how much the transit time of a stream header may differ from that of the previous
	// header.
	maxLagChange = 15 * time.Second
)

// keepState is the state of a connection that may outlast idleTimeout. Net.mu guards it.
type keepState struct {
	isKept bool          // the connection has carried a stream of keepProtocol or Config.KeptProtocols
	lag    time.Duration // our value for the connection's age minus the peer's, from the last header

	// received and sent are the packet counters at the last check that found a newly received packet.
	received, sent uint64
	// silentSince is the time of the last check that found a newly received packet, or found the
	// connection kept and idle.
	silentSince time.Time
}

// Connect makes sure that there is a kept connection to a member. It blocks like Dial.
//
// It is cheap to call often, because it sends nothing if such a connection exists. If a dial has
// failed, or the member does not support kept connections, it also sends nothing until Renew is called
// or a new connection is established.
func (n *Net) Connect(ctx context.Context, node identity.NodeID) error {
	n.mu.Lock()
	isNeeded := n.needsKeepStream(n.peer(node))
	n.mu.Unlock()
	if !isNeeded {
		return nil
	}
	stream, err := n.Dial(ctx, node, keepProtocol)
	if err != nil {
		return err
	}
	return stream.Close()
}

// needsKeepStream reports whether Connect has to open a stream to p. The caller holds mu.
func (n *Net) needsKeepStream(p *peer) bool {
	c, ok := p.pair.current()
	switch {
	case p.skipConnect:
		return false
	case !ok:
		return true
	}
	return !c.keeping.isKept || n.isExpiring(c)
}

// markKept marks a connection as kept if the protocol of a new stream calls for that. The caller holds
// mu.
func (n *Net) markKept(c *connection, protocol string) {
	if protocol == keepProtocol || slices.Contains(n.cfg.KeptProtocols, protocol) {
		c.keeping.isKept = true
	}
}

// isDormant reports whether a connection has had no stream for idleTimeout, and is open only because it
// is kept. The round-trip time of such a connection is out of date. The caller holds mu.
func (n *Net) isDormant(c *connection) bool {
	return c.keeping.isKept && c.streams == 0 && time.Since(c.usedAt) >= idleTimeout
}

// isExpiring reports whether an unused connection is so close to its idle timeout that the peer may
// close it before a new stream arrives. The margin allows for differences between the timers of the two
// sides. The caller holds mu.
func (n *Net) isExpiring(c *connection) bool {
	timeout := idleTimeout
	if c.keeping.isKept {
		timeout = keptIdleTimeout
	}
	margin := timeout/30 + c.roundTrip()
	return c.streams == 0 && time.Since(c.usedAt) >= max(timeout-margin, timeout/2)
}

// closeSilent enforces idleTimeout on the connections whose QUIC idle timeout is keptIdleTimeout. It
// runs until ctx ends.
func (n *Net) closeSilent(ctx context.Context) {
	ticks := time.Tick(idleTimeout / idleChecks)
	for chans.Wait(ctx, ticks) {
		var silent []*connection
		n.mu.Lock()
		for _, p := range n.peers {
			for _, e := range p.pair.connections {
				if c := e.connection; c.updateSilence() >= idleTimeout {
					silent = append(silent, c)
					p.pair.remove(c)
				}
			}
		}
		n.mu.Unlock()
		for _, c := range silent {
			n.closeQuietly(c)
		}
	}
}

// closeQuietly closes a connection without sending a packet, as QUIC's own idle timeout does. A packet
// would keep an unused path alive, or start a search for a path. Muting the address can also drop a
// packet of another connection to that member, which QUIC then retransmits.
func (n *Net) closeQuietly(c *connection) {
	n.socket.muted.Store(new(c.conn.RemoteAddr().String()))
	defer n.socket.muted.Store(nil)
	_ = c.conn.CloseWithError(connSilent, "") // returns only after quic-go has written the close packet
}

// updateSilence checks the packet counters, and returns how long the connection has received nothing.
// It returns 0 for an idle kept connection, which has no stream and is not waiting for an
// acknowledgement. The caller holds Net.mu.
func (c *connection) updateSilence() time.Duration {
	k, stats := &c.keeping, c.conn.ConnectionStats()
	hasReceived := stats.PacketsReceived != k.received
	if hasReceived {
		k.received, k.sent = stats.PacketsReceived, stats.PacketsSent
	}
	// One sent packet can be the acknowledgement of the peer's last packet. Any more are
	// retransmissions to which the peer has not responded.
	isAtRest := k.isKept && c.streams == 0 && stats.PacketsSent <= k.sent+1
	if hasReceived || isAtRest {
		k.silentSince = time.Now()
	}
	return time.Since(k.silentSince)
}

// withAge returns a stream header, followed by the age of the connection.
func (c *connection) withAge(header []byte) []byte {
	return binary.BigEndian.AppendUint32(slices.Clip(header), uint32(time.Since(c.since)/time.Second))
}

// isLate checks the connection age that followed a stream header. It reports true if the header was
// delayed in transit. It also reports true if one of the hosts was suspended, because the delay is then
// unknown. The caller holds Net.mu.
func (c *connection) isLate(age [ageSize]byte) bool {
	lag := time.Since(c.since) - time.Duration(binary.BigEndian.Uint32(age[:]))*time.Second
	if (lag - c.keeping.lag).Abs() > maxLagChange {
		return true
	}
	c.keeping.lag = lag // follow the drift between the two clocks
	return false
}
