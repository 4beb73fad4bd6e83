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
	// listenTime is how long a new Machine listens at least. Hosts that start together hear each other in it.
	listenTime = 2 * time.Second
	// roundTimeout is the limit of a round. A program notices an outage after 2 s, and a takeover may take 10.
	roundTimeout = 3 * time.Second
	// dialRoundTimeout is the limit of the round before a dial. Users learn of a lost connection after 2 s.
	dialRoundTimeout = 1500 * time.Millisecond
	// minDialRoundWait is how long that round waits even for a host that was silent before.
	minDialRoundWait = 200 * time.Millisecond
	// roundInterval is the time between the rounds of a host that waits for others to act.
	roundInterval = time.Second
	// pingEvery is how often a host that stands by pings the one that dials.
	pingEvery = 15 * time.Second

	// A host's first turn is short, since the fault may be its own. Further ones are long: all have failed,
	// and each new turn costs messages to the whole cluster.
	firstTurn, laterTurn = 3 * time.Second, 30 * time.Second
	// The pauses between the dials of a turn. A host that hears no other one dials rarely. It may be the one that is
	// cut off, and a dial at the moment of its return would take the gateway back.
	firstPause, laterPause, isolatedPause = 500 * time.Millisecond, 5 * time.Second, 15 * time.Second

	// contestTime: a connection that ends so soon may have been replaced by that of a silent host.
	contestTime = 10 * time.Second
	// The pause after that doubles from firstContest to longestContest.
	firstContest, longestContest = 30 * time.Second, 5 * time.Minute
)

// Facts are what a host knows at one moment.
type Facts struct {
	Rule       registry.Standby       // its own; Role, Term and Turn are ignored
	Hosts      []registry.StandbyHost // with the gateway's name; those with another address are ignored
	IsStarting bool                   // the agent has not heard its members yet
	IsOut      bool                   // it was removed from the cluster, or is a copy of a member
	Failed     uint64                 // the last Orders.Dial whose dial has failed, or whose connection has ended
	IsUp       bool                   // it has a connection to the gateway
	InUse      bool                   // a program uses the device here
	Cost       Cost
}

// Orders say what a host shall do until the next Step. It must publish Own before it asks a host.
type Orders struct {
	Own       registry.Standby
	Publishes bool   // it has the device's entry
	Dial      uint64 // allows one dial and its connection; each has another number. 0: no dial and no connection

	Round uint64            // for Answered
	Ask   []identity.NodeID // ask these until they answer in this round
	Ping  identity.NodeID   // ping this host once, and call Doubt if it is silent; zero: none
	Wake  time.Duration     // call Step at this time at the latest

	Dialler     identity.NodeID      // another host that has the gateway; zero: none is known to
	Silent      identity.NodeID      // a silent host that had the gateway; zero: none
	BarredBy    registry.StandbyHost // with registry.RoleBarred
	DiffersFrom registry.StandbyHost // a host with another allow or allow_read; zero: there is none
	IsContested bool                 // it makes a pause, since a silent host may dial too
}

// Machine is one host's part for one gateway. Times are monotonic, from any origin. It is not safe for concurrent use.
type Machine struct {
	self  identity.NodeID
	round round

	role       registry.Role
	since      time.Duration // when the role began
	term, turn uint64
	publishes  bool
	dial       uint64 // as in Orders
	lastDial   uint64 // the last number

	notBefore       time.Duration // of the next dial, or the end of listening
	turnEnds        time.Duration
	nextPing        time.Duration
	suspectsDialler bool
	hasFailed       bool          // a turn has ended without a connection, and no host has had one since
	failedAt        time.Duration // when hasFailed last began
	stableSince     time.Duration // when Facts.Cost last changed, or the hosts that are alive
	contestPause    time.Duration // the last pause after a contest; 0: the last connection has lasted

	// Those of the present Step.
	now, wake time.Duration
	facts     Facts
	hosts     []registry.StandbyHost // the others that this host trusts
}

// New returns the Machine of a host that has just got its rule.
func New(self identity.NodeID, now time.Duration) *Machine {
	return &Machine{self: self, role: registry.RoleListening, since: now, notBefore: now + listenTime}
}

// SuspectDialler says that the host that dials may be gone. Call Step afterwards.
func (m *Machine) SuspectDialler() { m.suspectsDialler = true }

// Responded says that a host has answered in a round. The Facts of the next Step must have its answer.
func (m *Machine) Responded(round uint64, host identity.NodeID) { m.round.recordResponse(round, host) }

// Step decides. Call it after each change of the facts, and at Orders.Wake.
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
		// A host without a connection goes on asking, so that it hears a silent host as soon as that is back.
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

// maxChanges bounds the changes of role and round in one Step. A lone host has the most: from Listening to a dial.
const maxChanges = 8

func (m *Machine) decide(o *Orders) {
	if m.facts.IsOut {
		m.notBefore = m.now + listenTime
		m.contestPause = 0
		m.setRole(registry.RoleListening)
		return
	}
	if m.facts.IsUp && m.lastDial == 0 { // the connection is older than the rule's standby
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

// setRole changes the role, and begins the round that tells the others.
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

// beginRound begins a round.
func (m *Machine) beginRound() {
	limit := roundTimeout
	if m.role == registry.RoleTrying || m.role == registry.RoleRedialling {
		limit = dialRoundTimeout
	}
	m.round.begin(m.now, limit, m.hosts)
	m.suspectsDialler = false
}

// beginRoundAfter begins a round if the last one is over, and began at least so long ago.
func (m *Machine) beginRoundAfter(pause time.Duration) {
	if m.round.isSettled(m.now) && m.isDue(m.round.began+pause) {
		m.beginRound()
	}
}

// isDue reports whether a time has come. If not, the Machine wakes then.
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

// find returns the first host that is not silent, and for which is returns true.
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

// nextAbove returns a number above that of all other hosts.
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
		m.beginRound() // the last round is too old to show who is there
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
		return dials(h) && mayInterrupt && beats(h, own)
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
	case m.has(dials): // it stands by when it hears this host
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

// onDialFailed follows a dial that has failed.
func (m *Machine) onDialFailed() {
	m.dial = 0
	// The device must be somewhere, so that people and programs learn the cause.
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
	m.wake = min(m.wake, m.notBefore) // there may be no round whose end wakes the Machine
	m.setRole(registry.RoleTrying)
}

func (m *Machine) stepConnected() {
	if !m.facts.IsUp {
		m.onConnectionLost()
		return
	}
	own := m.own()
	isRival := func(h registry.StandbyHost) bool { return h.Role != registry.RolePlain && dials(h) }
	switch {
	case m.has(func(h registry.StandbyHost) bool { return isRival(h) && beats(h, own) && m.round.hasResponded(h.Node) }):
		m.setRole(registry.RoleWaiting)
	case m.has(isRival):
		m.beginRoundAfter(roundInterval)
	case slices.ContainsFunc(m.hosts, func(h registry.StandbyHost) bool { return isRival(h) && h.IsAlive }):
		m.beginRoundAfter(pingEvery)
	}
}

// onConnectionLost follows the end of the connection. In a partition two hosts may replace each other at the gateway. Then the one
// without a program lets the other have it.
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

// handOver withdraws the device's entry if a host with a better right to it has one.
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

// compareTurns orders hosts as they try.
func compareTurns(a, b registry.StandbyHost) int {
	return cmp.Or(cmp.Compare(a.Turn, b.Turn), a.Node.Compare(b.Node))
}

// beats reports whether own has to leave the gateway to h, if both dial. The package comment has the order. A host
// that does not trust own wins in any case, since it would never give way.
func beats(h, own registry.StandbyHost) bool {
	switch {
	case !h.Trusts.Has(own.Node):
		return true
	case hasGateway(h) != hasGateway(own):
		return hasGateway(h)
	case !hasGateway(h):
		return compareTurns(h, own) < 0
	}
	return cmp.Or(cmp.Compare(own.Term, h.Term), cmp.Compare(own.Role, h.Role), compareTurns(h, own)) < 0
}

// barredBy returns a host that keeps this one from taking over. Silent hosts count: a restriction does not end with
// its host. The host that had the gateway last takes nothing over, so nobody bars it.
//
// This host must be within the allow of that last host. Of the others only those bar it whose allow is narrower.
// Otherwise two hosts with different lists would bar each other.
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
	// Beside a metered line a turn lasts a quarter of the time for which all have failed, up to longestTurn.
	longestTurn = time.Hour
	// A host whose questions cost money dials without a round if no host has come or gone for calmAfter.
	stableAfter = time.Minute
)

// Cost says which messages of a host cross a metered line.
type Cost int

const (
	// Free: none do, or the host hears no member.
	Free Cost = iota
	// Records: its records do, since they reach all members.
	Records
	// Rounds: its questions to other hosts do too.
	Rounds
)

// keepsTurn reports whether a turn goes on to spare a metered line. A host that has had no turn does not wait for that.
func (m *Machine) keepsTurn() bool {
	isNew := func(h registry.StandbyHost) bool { return canTry(h) && h.Turn == 0 }
	extendedTurn := min((m.since-m.failedAt)/4, longestTurn)
	return m.facts.Cost != Free && m.now-m.since < extendedTurn && !m.has(isNew)
}

// canSkipRound reports whether the last round still counts for the next dial. Each host that has begun to dial since has
// told this one, or gossip has called one of the two dead. A dead host need not have answered.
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
