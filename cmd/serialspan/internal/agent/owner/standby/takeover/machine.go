package takeover

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// listenTime is the minimum time for which a new Machine listens. Hosts that start together discover each
	// other during this time.
	listenTime = 2 * time.Second
	// roundTimeout is the timeout of a round. A program notices an outage after 2 s, and a takeover may take 10 s.
	roundTimeout = 3 * time.Second
	// dialRoundTimeout is the timeout of the round before a dial. It is shorter because users are notified of a
	// lost connection after 2 s.
	dialRoundTimeout = 1500 * time.Millisecond
	// minDialRoundWait is how long the round before a dial waits even for a host that was already silent.
	minDialRoundWait = 200 * time.Millisecond
	// roundInterval is the time between rounds while a host waits for other hosts to act.
	roundInterval = time.Second
	// pingEvery is how often a standby host pings the dialling host.
	pingEvery = 15 * time.Second

	// A turn is the time for which one host tries to connect. A host's first turn is short, because the fault
	// may be its own. Later turns are long, because all hosts have failed, and each new turn sends messages to
	// the whole cluster.
	firstTurn, laterTurn = 3 * time.Second, 30 * time.Second
	// These are the pauses between the dials of a turn. A host that hears no other host uses the long
	// isolatedPause. That host may be the one that is cut off, and a dial at the moment of its return would take
	// the gateway back.
	firstPause, laterPause, isolatedPause = 500 * time.Millisecond, 5 * time.Second, 15 * time.Second

	// A connection that ends within contestTime may have been replaced by a silent host's connection. This is
	// called a contest.
	contestTime = 10 * time.Second
	// The pause after a contest doubles each time, from firstContest up to longestContest.
	firstContest, longestContest = 30 * time.Second, 5 * time.Minute
)

// Facts is the input of Step: a snapshot of what this host knows.
type Facts struct {
	Rule       registry.Standby       // this host's rule; Role, Term and Turn are ignored
	Hosts      []registry.StandbyHost // the hosts with a gateway of this name; those with a different address are ignored
	IsStarting bool                   // the agent has just started, and has not heard from all members yet
	IsOut      bool                   // this host was removed from the cluster, or is a clone of a member
	Failed     uint64                 // the last Orders.Dial whose dial has failed, or whose connection has ended
	IsUp       bool                   // this host has a connection to the gateway
	InUse      bool                   // a program is using the device through this host
	Cost       Cost
}

// Orders is the output of Step: what this host must do until the next Step. The host must publish Own before it
// asks any other host.
type Orders struct {
	Own       registry.Standby
	Publishes bool // this host must publish the device's registry entry
	// Dial permits one dial and the resulting connection. Each dial has a new number. If it is 0, the host must
	// neither dial nor stay connected.
	Dial uint64

	Round uint64            // the current round, to be passed to Responded
	Ask   []identity.NodeID // ask these hosts until they respond in this round
	Ping  identity.NodeID   // unless zero, ping this host once, and call SuspectDialler if it does not respond
	Wake  time.Duration     // call Step at this time at the latest

	Dialler     identity.NodeID      // another host that has the gateway; zero if none is known
	Silent      identity.NodeID      // a silent host that had the gateway; zero if there is none
	BarredBy    registry.StandbyHost // the host that bars this one; set only with registry.RoleBarred
	DiffersFrom registry.StandbyHost // a host whose allow or allow_read differs; zero if there is none
	IsContested bool                 // this host is pausing, because a silent host may be dialling too
}

// Machine is the state machine of one host for one gateway. Times are monotonic, and may have any origin. It is
// not safe for concurrent use.
type Machine struct {
	self  identity.NodeID
	round round

	role       registry.Role
	since      time.Duration // when the role began
	term, turn uint64
	publishes  bool
	dial       uint64 // the current value of Orders.Dial
	lastDial   uint64 // the number of the latest dial

	notBefore       time.Duration // the earliest time of the next dial, or the end of listening
	turnEnds        time.Duration
	nextPing        time.Duration
	suspectsDialler bool
	hasFailed       bool          // a turn has ended without a connection, and no host has had one since
	failedAt        time.Duration // when hasFailed last became true
	stableSince     time.Duration // when Facts.Cost or the set of live hosts last changed
	contestPause    time.Duration // the pause after the last contest; 0 if the last connection was stable

	// These fields belong to the current Step.
	now, wake time.Duration
	facts     Facts
	hosts     []registry.StandbyHost // the other hosts that this host trusts
}

// New returns the Machine for a host that has just received its rule.
func New(self identity.NodeID, now time.Duration) *Machine {
	return &Machine{self: self, role: registry.RoleListening, since: now, notBefore: now + listenTime}
}

// SuspectDialler records that the dialling host may have failed. Call Step afterwards.
func (m *Machine) SuspectDialler() { m.suspectsDialler = true }

// Responded records that a host has responded in a round. The Facts of the next Step must include its response.
func (m *Machine) Responded(round uint64, host identity.NodeID) { m.round.recordResponse(round, host) }

// Step advances the state machine and returns its orders. Call it after each change of the facts, and at Orders.Wake.
func (m *Machine) Step(now time.Duration, f Facts) Orders {
	cost, hosts := m.facts.Cost, m.hosts
	m.now = now
	m.wake = now + pingEvery
	m.facts = f
	m.hosts = slices.DeleteFunc(slices.Clone(f.Hosts), func(h registry.StandbyHost) bool {
		return h.Node == m.self || h.Address != f.Rule.Address || !f.Rule.Trusts.Has(h.Node)
	})
	if cost != f.Cost || !slices.EqualFunc(hosts, m.hosts, isSameHostState) {
		m.stableSince = now
	}
	m.round.updateSilent(now, m.hosts)

	var o Orders
	for range maxChanges {
		before, number := m.role, m.round.number
		m.decide(&o)
		if m.role == before && m.round.number == number {
			break
		}
	}

	if h, ok := m.find(hasGateway); ok {
		o.Dialler = h.Node
		m.hasFailed = false
	}
	m.handOver()

	for _, h := range m.hosts {
		if hasGateway(h) && m.round.isSilent(h.Node) && h.Term >= max(m.term, m.nextAbove(termOf)-1) {
			o.Silent = h.Node
		}
		if h.Role != registry.RolePlain && !(h.IsWithin(f.Rule) && f.Rule.IsWithin(h.Standby)) {
			o.DiffersFrom = h
		}
	}

	isOpen := !m.isDue(m.round.ends)
	if isOpen || m.role == registry.RoleTrying || m.role == registry.RoleRedialling {
		// A host without a connection keeps asking, so that it notices as soon as a silent host is back.
		o.Ask = m.round.pending()
		if !isOpen && m.canSkipRound() {
			o.Ask = nil
		}
	}

	o.Own = m.own().Standby
	o.Publishes = m.publishes
	o.Dial = m.dial
	o.Round = m.round.number
	o.Wake = m.wake
	o.IsContested = m.role == registry.RoleListening && m.contestPause > 0
	return o
}

// maxChanges limits the changes of role and round in one Step. A lone host needs the most, to go from Listening
// to a dial.
const maxChanges = 8

func (m *Machine) decide(o *Orders) {
	if m.facts.IsOut {
		m.notBefore = m.now + listenTime
		m.contestPause = 0
		m.setRole(registry.RoleListening)
		return
	}

	if m.facts.IsUp && m.lastDial == 0 { // the connection was opened before standby was added to the rule
		m.lastDial = 1
		m.dial = 1
		m.onConnected()
	}

	by, isBarred := m.barredBy()
	ownsGateway := m.role == registry.RoleConnected || m.role == registry.RoleRedialling
	if isBarred && !ownsGateway && m.role != registry.RoleListening {
		m.setRole(registry.RoleBarred)
		o.BarredBy = by
		return
	}

	switch m.role {
	case registry.RoleListening:
		m.stepListening()
	case registry.RoleBarred:
		m.setRole(registry.RoleWaiting)
	case registry.RoleWaiting:
		m.stepWaiting(o)
	case registry.RoleReady:
		m.stepReady()
	case registry.RoleTrying, registry.RoleRedialling:
		m.stepTrying()
	case registry.RoleConnected:
		m.stepConnected()
	}
}

// setRole changes the role, and begins a round to inform the other hosts.
func (m *Machine) setRole(role registry.Role) {
	if role == m.role {
		return
	}
	m.role = role
	m.since = m.now
	m.nextPing = m.now + pingEvery
	if role != registry.RoleConnected {
		m.dial = 0
	}
	m.beginRound()
}

// beginRound begins a round, with the timeout for the current role.
func (m *Machine) beginRound() {
	limit := roundTimeout
	if m.role == registry.RoleTrying || m.role == registry.RoleRedialling {
		limit = dialRoundTimeout
	}
	m.round.begin(m.now, limit, m.hosts)
	m.suspectsDialler = false
}

// beginRoundAfter begins a round if the last one is settled, and began at least pause ago.
func (m *Machine) beginRoundAfter(pause time.Duration) {
	if m.round.isSettled(m.now) && m.isDue(m.round.began+pause) {
		m.beginRound()
	}
}

// isDue reports whether the time at has been reached. If not, it schedules the next Step for that time at the latest.
func (m *Machine) isDue(at time.Duration) bool {
	if at > m.now {
		m.wake = min(m.wake, at)
	}
	return at <= m.now
}

func (m *Machine) isDialling() bool { return m.dial != 0 && m.role != registry.RoleConnected }

// own returns this host as the others see it.
func (m *Machine) own() registry.StandbyHost {
	s := m.facts.Rule
	s.Role = m.role
	s.Term = m.term
	s.Turn = m.turn
	return registry.StandbyHost{Standby: s, Node: m.self}
}

// find returns the first host that is not silent and that satisfies the predicate is.
func (m *Machine) find(is func(registry.StandbyHost) bool) (registry.StandbyHost, bool) {
	for _, h := range m.hosts {
		if is(h) && !m.round.isSilent(h.Node) {
			return h, true
		}
	}
	return registry.StandbyHost{}, false
}

// has reports whether find finds a host.
func (m *Machine) has(is func(registry.StandbyHost) bool) bool {
	_, ok := m.find(is)
	return ok
}

// nextAbove returns a value that is higher than number(h) for every other host h.
func (m *Machine) nextAbove(number func(registry.StandbyHost) uint64) (n uint64) {
	for _, h := range m.hosts {
		n = max(n, number(h))
	}
	return min(n, math.MaxUint64-1) + 1
}

func (m *Machine) stepListening() {
	isOver := m.isDue(m.notBefore)
	if m.contestPause > 0 && !isOver {
		isOver = m.mayEndContestPause()
	}
	if isOver && !m.facts.IsStarting {
		m.setRole(registry.RoleWaiting)
	}
}

// mayEndContestPause reports whether the pause after a contest may end early. It may if no host is silent any more, or
// if a responding host dials. After laterPause, a call of SuspectDialler ends it too.
func (m *Machine) mayEndContestPause() bool {
	if !m.round.hasSilent() || m.has(dials) {
		return true
	}
	return m.suspectsDialler && m.isDue(m.since+laterPause)
}

func (m *Machine) stepWaiting(o *Orders) {
	h, ok := m.find(dials)
	isSettled := m.round.isSettled(m.now)
	switch {
	case !ok && isSettled && m.now <= m.round.ends:
		m.setRole(registry.RoleReady)
	case !ok && isSettled:
		m.beginRound() // the last round is too old to show which hosts are reachable
	case !ok:
	case !m.round.isAsked(h.Node) || m.suspectsDialler || !h.IsAlive:
		m.beginRoundAfter(roundInterval)
	case m.isDue(m.nextPing):
		o.Ping = h.Node
		m.nextPing = m.now + pingEvery
	}
}

func (m *Machine) stepReady() {
	own := m.own()
	mustWaitFor := func(h registry.StandbyHost) bool {
		hasEarlierTurn := h.Role == registry.RoleReady && compareTurns(h, own) < 0
		return m.round.isAsked(h.Node) && (h.Role == registry.RoleWaiting || hasEarlierTurn)
	}
	switch {
	case m.has(dials):
		m.setRole(registry.RoleWaiting)
	case !m.round.isSettled(m.now):
	case m.has(mustWaitFor):
		m.beginRoundAfter(roundInterval)
	default:
		m.beginTurn(registry.RoleTrying)
	}
}

func (m *Machine) beginTurn(role registry.Role) {
	m.notBefore = m.now
	m.turnEnds = m.now + firstTurn
	if m.hasFailed {
		m.turnEnds = m.now + laterTurn
	}
	m.setRole(role)
}

func (m *Machine) stepTrying() {
	own := m.own()
	mustYieldTo := func(h registry.StandbyHost) bool {
		mayInterrupt := !m.isDialling() || hasGateway(h)
		return dials(h) && mayInterrupt && mustYield(own, h)
	}

	switch {
	case m.isDialling() && m.facts.IsUp:
		m.onConnected()
	case m.has(mustYieldTo):
		m.setRole(registry.RoleWaiting)
	case m.isDialling() && m.facts.Failed == m.dial:
		m.onDialFailed()
	case m.isDialling(), !m.isDue(m.notBefore):
	case m.round.began < m.notBefore && !m.canSkipRound():
		m.beginRound()
	case !m.round.isSettled(m.now), len(m.round.pending()) > 0 && !m.isDue(m.round.began+minDialRoundWait):
	case m.has(dials): // the other host will yield when it receives this host's record
		m.beginRoundAfter(roundInterval)
	default:
		m.lastDial++
		m.dial = m.lastDial
	}
}

func (m *Machine) onConnected() {
	m.term = max(m.term, m.nextAbove(termOf))
	m.publishes = true
	m.hasFailed = false
	m.setRole(registry.RoleConnected)
}

// onDialFailed schedules the next dial after a failure, or gives up the turn.
func (m *Machine) onDialFailed() {
	m.dial = 0
	// Some host must publish the device, so that users and programs can see why it is unavailable.
	m.publishes = m.publishes || !m.has(func(h registry.StandbyHost) bool { return h.Publishes })
	if !m.hasFailed && m.now >= m.turnEnds {
		m.hasFailed = true
		m.failedAt = m.now
	}

	if m.now >= m.turnEnds && m.has(canTry) && !m.keepsTurn() {
		m.turn = m.nextAbove(func(h registry.StandbyHost) uint64 { return h.Turn })
		m.setRole(registry.RoleReady)
		return
	}

	pause := firstPause
	if m.hasFailed {
		pause = laterPause
	}
	if m.hasFailed && m.round.hasSilent() && !m.round.hasAnyResponse() {
		pause = isolatedPause
	}
	m.notBefore = m.now + pause
	m.wake = min(m.wake, m.notBefore) // there may be no running round whose end would wake the Machine
	m.setRole(registry.RoleTrying)
}

func (m *Machine) stepConnected() {
	if !m.facts.IsUp {
		m.onConnectionLost()
		return
	}
	own := m.own()
	isRival := func(h registry.StandbyHost) bool { return h.Role != registry.RolePlain && dials(h) }
	isWinningRival := func(h registry.StandbyHost) bool {
		return isRival(h) && mustYield(own, h) && m.round.hasResponded(h.Node)
	}
	switch {
	case m.has(isWinningRival):
		m.setRole(registry.RoleWaiting)
	case m.has(isRival):
		m.beginRoundAfter(roundInterval)
	case slices.ContainsFunc(m.hosts, func(h registry.StandbyHost) bool { return isRival(h) && h.IsAlive }):
		m.beginRoundAfter(pingEvery)
	}
}

// onConnectionLost handles the end of the connection. During a network partition, two hosts may keep replacing
// each other at the gateway. The host whose device is not in use then pauses, and leaves the gateway to the
// other.
func (m *Machine) onConnectionLost() {
	isBrief := m.now-m.since < contestTime
	if !isBrief {
		m.contestPause = 0
	}
	if isBrief && m.round.hasSilent() && !m.facts.InUse {
		m.contestPause = min(max(2*m.contestPause, firstContest), longestContest)
		m.notBefore = m.now + m.contestPause
		m.setRole(registry.RoleListening)
		return
	}
	m.beginTurn(registry.RoleRedialling)
}

// handOver withdraws this host's registry entry for the device if another host has the gateway, or publishes the
// device and ranks higher.
func (m *Machine) handOver() {
	if !m.publishes || m.role == registry.RoleConnected {
		return
	}
	m.publishes = !m.has(func(h registry.StandbyHost) bool {
		if m.role.Dials() {
			return false
		}
		if hasGateway(h) {
			return h.Term > m.term || m.round.hasResponded(h.Node)
		}
		ranksHigher := cmp.Or(cmp.Compare(m.term, h.Term), h.Node.Compare(m.self)) < 0
		return h.Publishes && m.round.hasResponded(h.Node) && ranksHigher
	})
}

func dials(h registry.StandbyHost) bool { return h.Role.Dials() }

func canTry(h registry.StandbyHost) bool {
	return h.Role == registry.RoleWaiting || h.Role == registry.RoleReady
}

func termOf(h registry.StandbyHost) uint64 { return h.Term }

// hasGateway reports whether a host says that it has a connection, or had one a moment ago.
func hasGateway(h registry.StandbyHost) bool { return dials(h) && h.Role != registry.RoleTrying }

// compareTurns sorts hosts into the order in which they try to connect.
func compareTurns(a, b registry.StandbyHost) int {
	return cmp.Or(cmp.Compare(a.Turn, b.Turn), a.Node.Compare(b.Node))
}

// mustYield reports whether own must leave the gateway to other when both are dialling. The package comment lists the
// rules. A host that does not trust own always wins, because it would never yield.
func mustYield(own, other registry.StandbyHost) bool {
	switch {
	case !other.Trusts.Has(own.Node):
		return true
	case hasGateway(other) != hasGateway(own):
		return hasGateway(other)
	case !hasGateway(other):
		return compareTurns(other, own) < 0
	}
	return cmp.Or(cmp.Compare(own.Term, other.Term), cmp.Compare(own.Role, other.Role), compareTurns(other, own)) < 0
}

// barredBy returns a host that bars this one from taking over. Silent hosts count too, because a restriction
// must not end when its host fails. The host that had the gateway last is never barred, because it takes nothing
// over.
//
// A host that does not trust this one always bars it. The host that had the gateway last also bars it if this
// host allows any additional member. The allow list of any other host bars it only if that list is strictly
// narrower. Otherwise two hosts with different lists would bar each other.
func (m *Machine) barredBy() (registry.StandbyHost, bool) {
	own := m.own()
	next := m.nextAbove(termOf)
	if m.term >= next {
		return registry.StandbyHost{}, false
	}
	for _, h := range m.hosts {
		isLast := h.Term > 0 && h.Term == next-1
		isWider := !own.IsWithin(h.Standby) && (isLast || h.IsWithin(own.Standby))
		if h.Role != registry.RolePlain && (isWider || !h.Trusts.Has(m.self)) {
			return h, true
		}
	}
	return registry.StandbyHost{}, false
}

const (
	// If a link is metered, a turn lasts a quarter of the time for which all hosts have failed, up to longestTurn.
	longestTurn = time.Hour
	// If rounds cross a metered link, a host dials without a new round once no host has come or gone for stableAfter.
	stableAfter = time.Minute
)

// Cost says which of a host's messages cross a metered link.
type Cost int

const (
	// Free means that no messages cross a metered link, or that the host hears no member.
	Free Cost = iota
	// Records means that the host's records cross a metered link, because they are sent to all members.
	Records
	// Rounds means that the host's requests in rounds cross a metered link too.
	Rounds
)

// keepsTurn reports whether this host extends its turn to save traffic on a metered link. It does not if another
// host is still waiting for its first turn.
func (m *Machine) keepsTurn() bool {
	isNew := func(h registry.StandbyHost) bool { return canTry(h) && h.Turn == 0 }
	extendedTurn := min((m.since-m.failedAt)/4, longestTurn)
	return m.facts.Cost != Free && m.now-m.since < extendedTurn && !m.has(isNew)
}

// canSkipRound reports whether the last round is still valid for the next dial. That is safe because any host
// that has begun to dial since then has informed this one, unless gossip has marked one of the two as dead. A
// dead host need not have responded in the round.
func (m *Machine) canSkipRound() bool {
	isMissed := func(h registry.StandbyHost) bool {
		return h.IsAlive && m.round.isAsked(h.Node) && !m.round.hasResponded(h.Node)
	}
	if m.facts.Cost != Rounds {
		return false
	}
	isRetrying := m.role == registry.RoleTrying && m.hasFailed
	isStable := m.round.began >= m.stableSince+stableAfter
	return isRetrying && isStable && !slices.ContainsFunc(m.hosts, isMissed)
}

func isSameHostState(a, b registry.StandbyHost) bool {
	return a.Node == b.Node && a.IsAlive == b.IsAlive && a.Version.Epoch == b.Version.Epoch
}
