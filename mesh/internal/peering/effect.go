package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// EffectKind is the action that an Effect asks the caller to perform.
type EffectKind int

// These are the kinds of effect. Route, Token and Down are fields of Effect.
const (
	// SendRequest tells the caller to send a probe request with Token on Route.
	SendRequest EffectKind = iota + 1
	// SendAnswer tells the caller to send a probe response with Token on Route.
	SendAnswer
	// SendJoin tells the caller to start a join handshake with Route.Remote.
	SendJoin
	// Initiate tells the caller to start a WireGuard handshake, because the member asked for one.
	Initiate
	// PathUp means that the member has a path now, and that the caller must use Route. Down is the
	// length of the outage.
	PathUp
	// PathMoved means that Route replaces the member's current path.
	PathMoved
	// PathDown means that the member no longer has a path.
	PathDown
	// ReplyRoute means that the member has no path, but has just reached us on Route. The caller should
	// send on Route for now. The route probably works in both directions, and our own probe needs a
	// round trip to confirm that. If the probe gets no response within a second, a second ReplyRoute
	// effect with the zero Route tells the caller to stop sending.
	//
	// The source address of a datagram is not authenticated. An attacker on the network path can
	// therefore redirect our encrypted replies to a different address during this second.
	ReplyRoute
	// PathBack means that the path works again after a silence that was too short for it to be lost.
	PathBack
)

// Effect is one action that the caller must perform for a member.
type Effect struct {
	Kind  EffectKind
	Peer  identity.NodeID
	Route Route
	Token uint64
	// Initiate is set on a SendRequest that asks the member to start a WireGuard handshake.
	Initiate bool
	// Unverified is set on a SendRequest or SendJoin if the address of Route is known only from the
	// member's record. We have never received anything from that address, so it may belong to a third
	// party.
	Unverified bool
	// Unheard is set on a SendRequest to tell the member that a session is waiting, and that we get no
	// responses on our path. See Machine.Unheard.
	Unheard bool
	// Down is set on a PathUp. It is how long the member had no path, or zero for its first path.
	Down time.Duration
}
