// Package early keeps an owner's records about the bytes that consumers send before they have an ACCEPT. Package
// session has the rules, under "Early bytes".
//
// A consumer that gets no response asks again, possibly after a restart of the owner. It may send its bytes a second
// time only if they never reach the device the first time. So a Ledger decides once for each session, knows what it has
// forgotten, and passes its decisions on to the next process.
//
// The package does no I/O, and starts no goroutines.
package early

import (
	"encoding/binary"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxDecisions is how many decisions are kept for each consumer's host. After an outage, its ports ask about their
	// frames one by one, while others already poll again. A port that asks too late loses its command.
	maxDecisions = 1024
	// maxProcesses is how many stopped processes are kept. An upgrade can restart an agent several times in a row.
	maxProcesses = 4
)

// Saved holds the decisions of the latest processes that have stopped cleanly, newest first. Callers store the value
// as JSON. It never becomes wrong, because a process decides nothing after Ledger.Close.
type Saved struct {
	Processes []process `json:"processes,omitempty"`
}

// process holds the decisions of one process.
type process struct {
	ID    uint32                        `json:"id"`
	Peers map[identity.NodeID]savedPeer `json:"peers,omitempty"`
}

// savedPeer is what remains of a peer after Close. The refusals are no longer needed then.
type savedPeer struct {
	Taken     []uint64 `json:"taken,omitempty"` // the results of keyOf
	KnownFrom uint64   `json:"known_from_ms,omitempty"`
}

// Ledger issues a process's tickets, and decides which EARLY frames count. It is safe for concurrent use, and acquires
// no lock but its own.
type Ledger struct {
	id      uint32
	began   time.Time
	slept   func() time.Duration
	earlier []process

	mu       sync.Mutex
	peers    map[identity.NodeID]*peer
	isClosed bool
}

// peer holds the latest decisions for one consumer's host, oldest first.
type peer struct {
	latest []decision
	// knownFrom is the earliest Early.SentAt for which no decision has been forgotten.
	knownFrom uint64
}

type decision struct {
	key     uint64
	sentAt  uint64
	isTaken bool
}

// keyOf shortens a session's ID. A collision would only make a consumer count a gap.
func keyOf(id session.ID) uint64 { return binary.BigEndian.Uint64(id[:]) }

// NewLedger must be called when the process starts. slept returns for how long the host has been suspended since then.
func NewLedger(from Saved, slept func() time.Duration) *Ledger {
	return &Ledger{
		id: 1 + rand.Uint32N(math.MaxUint32), began: time.Now(), slept: slept,
		earlier: from.Processes, peers: map[identity.NodeID]*peer{},
	}
}

// Ticket reads the clock of this process.
func (g *Ledger) Ticket() session.Ticket {
	return session.Ticket{Process: g.id, Millis: uint64((time.Since(g.began) + g.slept()).Milliseconds())}
}

// Verdict is what has become of a session's EARLY frames.
type Verdict int

// The verdicts.
const (
	Unknown    Verdict = iota // they may have reached the device in a session that has ended
	Take                      // they count in the session that begins now
	NeverTaken                // they have not reached the device, and never will
)

// Decide is called for each session that begins with Open.Early. isWilling says whether it could take the frames. Only
// the first call for an ID can return Take.
func (g *Ledger) Decide(from identity.NodeID, id session.ID, sentAt session.Ticket, isWilling bool) Verdict {
	key := keyOf(id)
	if sentAt.Process != g.id {
		return g.recall(from, key, sentAt)
	}
	if sentAt.Millis > g.Ticket().Millis+uint64(time.Minute.Milliseconds()) {
		return Unknown // once forgotten, a date in the future would make all OPENs of that host look forgotten
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	if g.peers[from] == nil {
		g.peers[from] = new(peer)
	}
	p := g.peers[from]

	at := slices.IndexFunc(p.latest, func(d decision) bool { return d.key == key })
	switch {
	case at >= 0 && !p.latest[at].isTaken:
		return NeverTaken
	case at >= 0, sentAt.Millis < p.knownFrom:
		return Unknown
	}

	d := decision{key, sentAt.Millis, isWilling && !g.isClosed}
	p.add(d)
	if d.isTaken {
		return Take
	}
	return NeverTaken
}

func (p *peer) add(d decision) {
	if len(p.latest) == maxDecisions {
		p.knownFrom = max(p.knownFrom, p.latest[0].sentAt+1)
		p.latest = slices.Delete(p.latest, 0, 1)
	}
	p.latest = append(p.latest, d)
}

// recall returns the verdict for frames that were meant for a different process.
func (g *Ledger) recall(from identity.NodeID, key uint64, sentAt session.Ticket) Verdict {
	at := slices.IndexFunc(g.earlier, func(p process) bool { return p.ID == sentAt.Process })
	if at < 0 {
		return Unknown
	}

	p := g.earlier[at].Peers[from]
	if sentAt.Millis < p.KnownFrom || slices.Contains(p.Taken, key) {
		return Unknown
	}
	return NeverTaken
}

// Close makes the ledger take no more frames, and returns its decisions for the next process.
func (g *Ledger) Close() Saved {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.isClosed = true

	own := process{ID: g.id, Peers: map[identity.NodeID]savedPeer{}}
	for id, p := range g.peers {
		saved := savedPeer{KnownFrom: p.knownFrom}
		for _, d := range p.latest {
			if d.isTaken {
				saved.Taken = append(saved.Taken, d.key)
			}
		}
		own.Peers[id] = saved
	}

	all := append([]process{own}, g.earlier...)
	return Saved{all[:min(len(all), maxProcesses)]}
}
