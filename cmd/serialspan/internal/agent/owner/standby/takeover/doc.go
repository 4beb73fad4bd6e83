// Package takeover decides which of several hosts dials a gateway with standby. Each host runs a Machine for
// each such gateway. There is no leader, and no host compares its clock with another's.
//
// A Machine takes the time and what the other hosts have published, and says what its own host shall publish
// and do. It does no input or output. Package standby runs it.
//
// # Roles
//
//	            a host dials           none answers          all others are ready,
//	Listening ───────────────▶ Waiting ────────────▶ Ready ── and this one is first ──▶ Trying
//	    ▲                         ▲                    ▲                                 │ ▲ │
//	    │                         │                    └────── its turn is over ─────────┘ │ ▼
//	    └── a pause ──────────────┴── another host wins ─────────────────── Redialling ◀──▶ Connected
//
// A host is Barred instead while its rule allows more than another host's, or while another host does not trust it.
// A host ignores the hosts that it does not trust.
//
// A host that is out of the cluster hears nobody, and would take the gateway from a member again and again. It
// stays Listening.
//
// # Rounds
//
// In a round a host sends its record to the others, and gets theirs. A host that does not answer within the
// round's limit is silent, until it is heard again. Each change of the role begins a round. So does a doubt: a
// program gets no answer, gossip calls the host that dials dead, or that host misses a ping.
//
// # One at a time
//
// Many gateways drop their client for a new one, so a dial is never a test. Before each dial a host publishes
// that it dials, and then asks the others. It dials only if none that answers says the same. Of two hosts that
// reach each other, at least one sees the other's record. A host that still reaches the one that dials stays
// Waiting, and so keeps all others from their turn.
//
// Hosts that do not reach each other may both dial. When they meet, one that has a connection or has just lost it
// wins over one that only tries. Then the higher term wins, which is the later takeover. Then the one with a
// connection, the lower turn, and the smaller NodeID.
//
// The first to try is the host with the lowest turn, and then the smallest NodeID. A host that gives up takes a turn
// above all others.
//
// # Metered lines
//
// While the gateway is off, the turns grow if a member is metered. If a host is metered, the round at the start of a turn
// counts for all its dials, as long as gossip reports no change.
package takeover
