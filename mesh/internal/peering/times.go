package peering

import "time"

// These constants set the timing and the limits of path selection.
const (
	// silenceLimitInUse is how long session data may stay unacknowledged before the path becomes
	// suspect. For an Eager member, any silence of this length counts. It is also the shortest interval
	// between the probes of a suspect path.
	silenceLimitInUse = 250 * time.Millisecond
	// silenceLimitIdle applies while no session is open. The path becomes suspect if we have sent data,
	// and the member has been silent for this long. This package does not see WireGuard's own
	// keepalives, so most of these suspicions are false alarms. Each costs one probe.
	silenceLimitIdle = 10 * time.Second
	// silenceLimitMetered replaces silenceLimitIdle for a Metered member.
	silenceLimitMetered = time.Minute
	// maxProbeGap is the longest interval between the probes of a suspect path. Below this limit, the
	// probes of a slow path are two round trips apart.
	maxProbeGap = time.Second
	// keepaliveInterval is how long we may send nothing on a path that SetKeepalive keeps open through a
	// NAT. After that time we send a probe. A Linux router keeps an idle flow for at least 30 s.
	keepaliveInterval = 25 * time.Second
	// maxMissedProbes is the number of probes without a response after which a path is dead.
	maxMissedProbes = 3
	// lastProbeCopies is how many times the final probe is sent on a fast path with an open session.
	// With 5% packet loss in each direction, three probes in a row fail by chance in 1 of 1,000 cases.
	// Five probes fail in only 1 of 100,000.
	lastProbeCopies = 3
	// wantedFor is how long a search continues after the last call of Want.
	wantedFor = time.Minute
	// replyFor is how long we send on the route of a member's last request while the member has no path.
	replyFor = time.Second
	// askInitiateFor is how long our probes ask the member to start a WireGuard handshake after
	// AnnounceHandshake. After that time, this host starts the handshake itself.
	askInitiateFor = 2 * time.Second
	// probeLifetime is how long we accept the response to a probe, in addition to the latest round-trip
	// time.
	probeLifetime = 5 * time.Second

	// joinFromRound is the first round of a search that also sends a join handshake. Rounds are numbered
	// from 0.
	joinFromRound = 2
	// joinFromRoundNew replaces joinFromRound for a member that has not shown that it knows our key.
	// Gossip may not have delivered our record to that member yet. The value is not 0, because gossip
	// usually has delivered the record, and the 3 kB handshake is the most expensive exchange between
	// two members.
	joinFromRoundNew = 1
	// firstJoinGap and maxJoinGap limit the interval between join handshakes to a member that does not
	// respond. Each attempt costs 1,200 bytes. The interval doubles each time, except while a session is
	// open: then it stays at firstJoinGap plus one round trip. It is independent of the round number,
	// because each WireGuard handshake attempt can restart the rounds.
	firstJoinGap = 2 * time.Second
	maxJoinGap   = 25 * time.Second
	// relaysFromRound is the first round of a search that also tries relays. This gives the member's own
	// addresses a head start.
	relaysFromRound = 1

	// While the path is not of the best kind, better routes are probed periodically. The interval
	// doubles from firstUpgradeGap to maxUpgradeGap, or to maxKubeSpanGap if the better route is a
	// KubeSpan.
	firstUpgradeGap = time.Second
	maxUpgradeGap   = time.Minute
	maxKubeSpanGap  = 5 * time.Second
	// maxMeteredUpgradeGap replaces maxUpgradeGap for a Metered member.
	maxMeteredUpgradeGap = 10 * time.Minute
	// After a KubeSpan path has failed, it is used again only when it has responded to
	// firstResponsesNeeded consecutive probes, sent a second apart. The number doubles, up to
	// maxResponsesNeeded, each time the path fails again within flapWithin of coming back into use.
	firstResponsesNeeded = 3
	maxResponsesNeeded   = 48
	flapWithin           = time.Minute

	// The interval between the rounds of a search doubles from firstRoundGap to maxRoundGap.
	firstRoundGap = 100 * time.Millisecond
	maxRoundGap   = 25 * time.Second
	// While a session is open, the interval between rounds grows only to maxRoundGapInUse, so that the
	// session resumes as soon as the network is back. After fastRoundsFor without a path, the limit
	// rises to lateRoundGapInUse, so that no member is probed at the high rate for ever.
	maxRoundGapInUse  = 125 * time.Millisecond
	lateRoundGapInUse = time.Second
	fastRoundsFor     = time.Minute

	// heldFor is how long most sessions wait for a path after their stream has ended. During this time
	// the search continues as fast as for an open session.
	heldFor = 15 * time.Second

	// minRecheckGap limits how often a request on a route other than the path can make the path suspect.
	// Without this limit, two members with two addresses each would reply to each other's probes with
	// new probes for ever.
	minRecheckGap = time.Second
	// probeBackGap limits the rate of ProbeBack, to prevent an endless exchange of probes. It is shorter
	// than silenceLimitInUse, so that a member that suspects its path gets one probe back for each probe
	// that it sends.
	probeBackGap = 200 * time.Millisecond

	// MaxCandidates is the maximum number of addresses kept for a member. When the list is full, the
	// oldest address that is not in the member's record is dropped.
	MaxCandidates = 16
	// maxInFlight is the maximum number of pending probes for a member. It is enough for a search on six
	// routes with a round-trip time of 5 s.
	maxInFlight = 256
)

// never is the largest possible time. It marks an action that is not scheduled.
const never = time.Duration(1<<63 - 1)
