package takeover

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/registry"
)

const (
	// Beside a metered line a turn lasts a quarter of the time for which all have failed, up to longestTurn.
	longestTurn = time.Hour
	// A host whose questions cost money dials without a round if no host has come or gone for calmAfter.
	calmAfter = time.Minute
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
	return m.facts.Cost != Free && m.now-m.since < min((m.since-m.failedAt)/4, longestTurn) && !m.has(isNew)
}

// isCalm reports whether the last round still counts for the next dial. Each host that has begun to dial since has
// told this one, or gossip has called one of the two dead. A dead host need not have answered.
func (m *Machine) isCalm() bool {
	isMissed := func(h registry.StandbyHost) bool {
		return h.IsAlive && m.round.isAsked(h.Node) && !m.round.hasAnswered(h.Node)
	}
	return m.facts.Cost == Rounds && m.role == registry.RoleTrying && m.hasFailed &&
		m.round.began >= m.calmSince+calmAfter && !slices.ContainsFunc(m.hosts, isMissed)
}

func isSameLife(a, b registry.StandbyHost) bool {
	return a.Node == b.Node && a.IsAlive == b.IsAlive && a.Version.Epoch == b.Version.Epoch
}
