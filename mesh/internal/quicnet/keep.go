package quicnet

import (
	"context"
	"encoding/binary"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/chans"
)

// The package comment says which connections are kept.
const (
	// keptIdleTimeout is the idle timeout that QUIC offers. It ends a kept connection.
	keptIdleTimeout = 24 * time.Hour
	// idleChecks is how often Run looks for silent connections within idleTimeout.
	idleChecks = 10
	// keepProtocol is a stream without content, which makes its connection a kept one.
	keepProtocol = "keep/1"

	// ageSize is the size of the connection's age after a stream's header, bytes.
	ageSize = 4
	// maxLagChange is how much longer a header may be under way than the one before it.
	maxLagChange = 15 * time.Second
)

// keepState is the state of a connection that may outlast idleTimeout; Net.mu guards it.
type keepState struct {
	isKept bool          // it has carried a stream of keepProtocol or Config.KeptProtocols
	lag    time.Duration // its age here minus its age at the peer, by the last header

	received, sent uint64    // packets, at the last look that found a new one received
	silentSince    time.Time // that look, or the last one that found the connection at rest
}

// Connect makes sure of a kept connection to a member, and blocks as Dial does. It sends nothing if there is
// one. After a failed dial, or a connection to a member that keeps none, it sends nothing until Renew is called or
// there is a new connection. So it may be called often.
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
	case !c.supportsKeeping:
		return false
	}
	return !c.keeping.isKept || n.isExpiring(c)
}

// markKept notes the protocol of a stream on a connection. mu is held.
func (n *Net) markKept(c *connection, protocol string) {
	if c.supportsKeeping && (protocol == keepProtocol || slices.Contains(n.cfg.KeptProtocols, protocol)) {
		c.keeping.isKept = true
	}
}

// isDormant reports whether a connection has had no stream for so long that it exists only because it is kept. Its
// round trip is out of date then. mu is held.
func (n *Net) isDormant(c *connection) bool {
	return c.keeping.isKept && c.streams == 0 && time.Since(c.usedAt) >= idleTimeout
}

// isExpiring reports whether the peer may have ended an unused connection by the time that a new stream
// arrives. The timers of both sides differ. mu is held.
func (n *Net) isExpiring(c *connection) bool {
	timeout := idleTimeout
	if c.keeping.isKept {
		timeout = keptIdleTimeout
	}
	margin := timeout/30 + c.roundTrip()
	return c.streams == 0 && time.Since(c.usedAt) >= max(timeout-margin, timeout/2)
}

// closeSilent applies idleTimeout to the connections for which QUIC has keptFor, until ctx ends.
func (n *Net) closeSilent(ctx context.Context) {
	ticks := time.Tick(idleTimeout / idleChecks)
	for chans.Wait(ctx, ticks) {
		var silent []*connection
		n.mu.Lock()
		for _, p := range n.peers {
			for _, e := range p.pair.connections {
				if c := e.connection; c.supportsKeeping && c.updateSilence() >= idleTimeout {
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

// closeQuietly ends a connection without a packet, as QUIC's own idle timeout does. A packet would keep an unused
// path in use, or start the search for one. The mute can also drop a packet of another connection to
// that member, which QUIC then retransmits.
func (n *Net) closeQuietly(c *connection) {
	n.socket.muted.Store(new(c.conn.RemoteAddr().String()))
	defer n.socket.muted.Store(nil)
	_ = c.conn.CloseWithError(connSilent, "") // returns after it has written the packet
}

// updateSilence looks at a connection, and returns for how long nothing has come. That is 0 for a kept connection at
// rest: one without a stream that waits for no acknowledgement. Net.mu is held.
func (c *connection) updateSilence() time.Duration {
	k, stats := &c.keeping, c.conn.ConnectionStats()
	hasReceived := stats.PacketsReceived != k.received
	if hasReceived {
		k.received, k.sent = stats.PacketsReceived, stats.PacketsSent
	}
	// One packet may acknowledge the peer's last one. More are repeats that get no answer.
	isAtRest := k.isKept && c.streams == 0 && stats.PacketsSent <= k.sent+1
	if hasReceived || isAtRest {
		k.silentSince = time.Now()
	}
	return time.Since(k.silentSince)
}

// withAge returns a stream's header, followed by the age of the connection if the peer expects that.
func (c *connection) withAge(header []byte) []byte {
	if !c.supportsKeeping {
		return header
	}
	return binary.BigEndian.AppendUint32(slices.Clip(header), uint32(time.Since(c.since)/time.Second))
}

// isLate takes the age that has followed a header. It reports whether the header was held up on its way, or one of
// the hosts was suspended, so that nobody can tell. Net.mu is held.
func (c *connection) isLate(age [ageSize]byte) bool {
	lag := time.Since(c.since) - time.Duration(binary.BigEndian.Uint32(age[:]))*time.Second
	if (lag - c.keeping.lag).Abs() > maxLagChange {
		return true
	}
	c.keeping.lag = lag // it follows the drift of the two clocks
	return false
}
