package peering

import "time"

// The times of the policy.
const (
	// Data of a session is not acknowledged for quietInUse: the path is in doubt. With
	// an Eager member any silence counts. The probes that follow are as far apart.
	silenceLimitInUse = 250 * time.Millisecond
	// No session is in use, and a member does not reply to what we sent for
	// quietIdle: the path is in doubt. We do not see WireGuard's own keepalives, so
	// most of these doubts are unfounded. Each costs one probe.
	silenceLimitIdle = 10 * time.Second
	// silenceLimitMetered is quietIdle for a Metered member.
	silenceLimitMetered = time.Minute
	// On a slow path the probes of a doubt are two round trips apart, but at most
	// maxProbeGap.
	maxProbeGap = time.Second
	// A path that SetKeepalive keeps open through a NAT gets a probe when we sent
	// nothing for keepaliveEvery. Linux forgets a flow after 30 s at the earliest.
	keepaliveInterval = 25 * time.Second
	// A path is dead after deadAfter probes without an answer.
	maxMissedProbes = 3
	// On a fast path with a session, the last of them is sent lastProbes times. At 5 % loss each way,
	// chance alone takes three probes in one of 1,000 doubts, and five in one of 100,000.
	lastProbeCopies = 3
	// A search ends wantedFor after the last Want.
	wantedFor = time.Minute
	// replyFor is how long we reply to a member without a path by the route of its
	// last request.
	replyFor = time.Second
	// After AnnounceHandshake, our probes ask the member for askInitiateFor to begin
	// the handshake. Then we begin it ourselves.
	askInitiateFor = 2 * time.Second
	// An answer to a probe counts only within probeLife and the latest round trip.
	probeLifetime = 5 * time.Second

	// Rounds of a search are numbered from 0. From joinFromRound on, a join
	// handshake is sent as well; to a member that we have never met already from
	// joinFromRoundNew on, because gossip may not have brought it our record yet.
	// Not in round 0: mostly gossip has, and a handshake of 3 kB is the most costly
	// thing that two members do.
	joinFromRound    = 2
	joinFromRoundNew = 1
	// The gap between join handshakes to a member that does not answer, 1,200 bytes
	// each, grows from firstJoinGap to maxJoinGap. While a session is in use it
	// stays at firstJoinGap. Each handshake that WireGuard tries begins the rounds
	// anew.
	firstJoinGap = 2 * time.Second
	maxJoinGap   = 25 * time.Second
	// From relaysFromRound on, relays are tried too. So the member's own addresses
	// have a head start.
	relaysFromRound = 1

	// While the path is not of the best kind, better routes are tried after a gap
	// that grows from firstUpgradeGap to maxUpgradeGap, or to maxKubeSpanGap if the
	// better route is a KubeSpan.
	firstUpgradeGap = time.Second
	maxUpgradeGap   = time.Minute
	maxKubeSpanGap  = 5 * time.Second
	// maxMeteredUpgradeGap is maxUpgradeGap for a Metered member.
	maxMeteredUpgradeGap = 10 * time.Minute
	// After a KubeSpan path has died, firstAnswersNeeded answers in a row, a second
	// apart, are needed before it is used again. The number doubles, up to
	// maxAnswersNeeded, each time the path dies within flapWithin of its return.
	firstResponsesNeeded = 3
	maxResponsesNeeded   = 48
	flapWithin           = time.Minute

	// The gap between rounds of a search doubles from firstRoundGap to maxRoundGap.
	firstRoundGap = 100 * time.Millisecond
	maxRoundGap   = 25 * time.Second
	// While a session is in use it grows to maxRoundGapInUse only, so that the
	// session resumes as soon as the path is back. After fastRoundsFor without a path
	// it is lateRoundGapInUse: nobody is probed that often for ever.
	maxRoundGapInUse  = 125 * time.Millisecond
	lateRoundGapInUse = time.Second
	fastRoundsFor     = time.Minute

	// heldFor is how long most sessions wait for a path after their stream has
	// ended. The search goes on as if they were in use.
	heldFor = 15 * time.Second

	// A request by another route than the path puts the path in doubt, but at most
	// once in doubtGap. Without this limit two members with two addresses each
	// would answer each other's probes with new probes for ever.
	minRecheckGap = time.Second
	// probeBackGap limits ProbeBack in the same way. It is shorter than quietInUse, so
	// that each probe of a member in doubt gets one in return.
	probeBackGap = 200 * time.Millisecond

	// MaxCandidates bounds the addresses kept for a member. When there are more, the
	// oldest address that is not in the member's record is dropped.
	MaxCandidates = 16
	// maxInFlight has room for the rounds of a search on six routes, during a round trip of 5 s.
	maxInFlight = 256
)

// never is a time that does not come.
const never = time.Duration(1<<63 - 1)
