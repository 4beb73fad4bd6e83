// Package takeover decides which of several hosts dials a gateway with standby. Each host runs a Machine for
// each such gateway. There is no leader, and no host compares its clock with another's.
//
// A Machine is a state machine. Its input is the time and the records that the other hosts have published. Its
// output says what its own host must publish and do. It does no I/O; package standby runs it.
//
// # Roles
//
//	            a host dials           none responds         all others are ready,
//	Listening ───────────────▶ Waiting ────────────▶ Ready ── and this one is first ──▶ Trying
//	    ▲                         ▲                    ▲                                 │ ▲ │
//	    │                         │                    └────── its turn is over ─────────┘ │ ▼
//	    └── a pause ──────────────┴── another host wins ─────────────────── Redialling ◀──▶ Connected
//
// A host is Barred instead, and does not take over, while its rule allows more members than another host's rule,
// or while another host does not trust it. A host ignores the hosts that it does not trust.
//
// A host that was removed from the cluster, or is a clone, stays Listening. It hears no other host, so it would
// otherwise take the gateway from a member again and again.
//
// # Rounds
//
// In a round, a host sends its record to the other hosts and receives theirs. A host that does not respond
// before the round's timeout counts as silent until it is heard from again. Each change of role begins a round.
// A round also begins when the dialling host is suspected of having failed: a program gets no response, gossip
// marks that host as dead, or it misses a ping.
//
// # One at a time
//
// Many gateways drop their current client when a new one connects, so a host never dials just as a test. Before
// each dial, a host publishes that it is dialling, and then asks the other hosts. It dials only if no responding
// host is dialling too. If two hosts can reach each other, at least one of them sees the other's record. A host
// that can still reach the dialling host stays Waiting, which prevents all others from starting their turn.
//
// Hosts that cannot reach each other may both dial. When they meet again, these rules decide which one continues:
//  1. A host that has a connection, or has just lost one, wins over a host that is only trying.
//  2. The higher term wins. A host's term rises above all others when it connects, so this is the later takeover.
//  3. A host that has a connection wins over one that has lost it.
//  4. The lower turn wins, and then the smaller NodeID.
//
// The host with the lowest turn number tries first, and among equal turns the one with the smallest NodeID. A
// host that gives up sets its turn number above all others.
//
// # Metered links
//
// If any member is metered, the turns get longer while the gateway is off. If one of the gateway's hosts is
// metered, the round at the start of a turn is valid for all dials in that turn, as long as gossip reports no
// change.
package takeover
