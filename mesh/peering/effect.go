package peering

import (
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// EffectKind says what the caller has to do.
type EffectKind int

// The effects.
const (
	// SendRequest: send a probe request with Token to Route.
	SendRequest EffectKind = iota + 1
	// SendAnswer: send a probe answer with Token to Route.
	SendAnswer
	// SendJoin: begin a join handshake with Route.Remote.
	SendJoin
	// Initiate: begin a WireGuard handshake. The member asked for it.
	Initiate
	// PathUp: use Route from now on. The member was without a path for Down.
	PathUp
	// PathMoved: use Route from now on, in place of the path so far.
	PathMoved
	// PathDown: there is no path any more.
	PathDown
	// ReplyRoute: there is no path, but the member has just reached us by Route.
	// Send there for now: most likely it works in our direction too, and our own
	// probe shows that only after a round trip. If that probe is not answered
	// within a second, the same effect follows with the zero Route: stop sending.
	//
	// The source address of a datagram is not proven. So an attacker on the way
	// can have sealed replies sent to another address during this second.
	ReplyRoute
	// PathBack: the path works again. It was silent, but not long enough to be
	// given up.
	PathBack
)

// Effect is one thing to do for a member.
type Effect struct {
	Kind  EffectKind
	Peer  identity.NodeID
	Route Route
	Token uint64
	// Initiate, with SendRequest: ask the member to begin a WireGuard handshake.
	Initiate bool
	// Unverified, with SendRequest and SendJoin: the address of Route is only in
	// the member's record. Nothing ever came from there, so it may belong to
	// somebody else.
	Unverified bool
	// Unheard, with SendRequest: tell the member that a session waits, and that we get no
	// answers on our path. See Machine.Unheard.
	Unheard bool
	// Down, with PathUp, is how long the member was without a path; zero for
	// its first one.
	Down time.Duration
}
