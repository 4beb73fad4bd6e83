package reachability

import (
	"cmp"
	"context"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/chans"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// maxWitnesses is how many members are asked whether they hear a node.
	maxWitnesses = 3
	// maxDoubted is how many nodes they are asked about at once.
	maxDoubted = 8
	// witnessPause is the least time between two questions about one node, and meteredPause the same
	// if the line of that node, of this one or of a witness is paid by the byte.
	witnessPause, meteredPause = 5 * time.Second, 2 * time.Minute
	// witnessTimeout ends a question: two round trips of 5 s to the witness, and two from there to the node.
	// This node does not know the second kind.
	witnessTimeout = 20 * time.Second
)

// witnesses knows which members hear the nodes that this node does not hear. It is safe for concurrent use.
type witnesses struct {
	asking sync.WaitGroup // the open questions

	mu    sync.Mutex
	found map[identity.NodeID]testimony
}

// testimony is the result of the last question about a node.
type testimony struct {
	asked time.Time
	says  []statement
}

// statement is the last answer of one witness.
type statement struct {
	witness identity.NodeID
	hears   bool
	isSlow  bool // the answer took longer than AnswerTimeout/4, so the next one may miss AnswerTimeout
	isOld   bool // it is the answer to an earlier question
}

// isAbout reports whether the testimony is about the present silence of a member.
func (t testimony) isAbout(m mesh.Member) bool {
	return !t.asked.IsZero() && m.State != mesh.Left && (m.Heard < 0 || m.Heard > time.Since(t.asked))
}

// of returns the members that hear m.
func (w *witnesses) of(m mesh.Member) (heardBy []identity.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t := w.found[m.ID]; t.isAbout(m) {
		for _, s := range t.says {
			if s.hears {
				heardBy = append(heardBy, s.witness)
			}
		}
	}
	return heardBy
}

// keep forgets the nodes for which isKept returns false.
func (w *witnesses) keep(isKept func(identity.NodeID) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.found, func(id identity.NodeID, _ testimony) bool { return !isKept(id) })
}

// ask asks some members with a path about the doubted ones. It waits for their answers until ctx is done.
// Later answers count too.
func (w *witnesses) ask(ctx context.Context, c SilenceConfig, isDoubted func(mesh.Member) bool) {
	members := c.Mesh.Members()
	isHub := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Hub })
	asked := slices.DeleteFunc(slices.Clone(members), func(m mesh.Member) bool {
		if m.Distant || isHub && !m.Relays { // a site that reaches only its hub knows no more than the hub
			return true
		}
		return m.Self || m.State != mesh.Alive || m.Path == "" || isDoubted(m)
	})
	slices.SortStableFunc(asked, func(a, b mesh.Member) int { return cmp.Compare(reach(b), reach(a)) })
	asked = asked[:min(len(asked), maxWitnesses)]
	isPaid := slices.ContainsFunc(asked, func(m mesh.Member) bool { return m.Metered }) || slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	var doubted []identity.NodeID
	w.mu.Lock()
	for _, m := range members {
		t, pause := w.found[m.ID], witnessPause
		if isPaid || m.Metered {
			pause = meteredPause
		}
		if isDoubted(m) && !mayBeSlow(m) && m.State != mesh.Left && len(doubted) < maxDoubted && (!t.isAbout(m) || time.Since(t.asked) >= pause) {
			doubted = append(doubted, m.ID)
			if !t.isAbout(m) {
				delete(w.found, m.ID)
			}
		}
	}
	w.mu.Unlock()
	began := time.Now()
	answered := make(chan struct{}, len(doubted)*len(asked))
	for _, id := range doubted {
		w.begin(id, began, asked)
		for _, m := range asked {
			w.asking.Go(func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), witnessTimeout)
				defer cancel()
				w.note(id, began, m.ID, c.AskWitness(ctx, m.ID, id))
				answered <- struct{}{}
			})
		}
	}
	for range cap(answered) {
		if !chans.Wait(ctx, answered) {
			w.dropOverdue(doubted)
			return
		}
	}
}

// begin notes a new question about a node. What a witness has said last counts until it answers again.
func (w *witnesses) begin(id identity.NodeID, now time.Time, asked []mesh.Member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := testimony{asked: now}
	for _, m := range asked {
		t.says = append(t.says, statement{witness: m.ID})
		for _, old := range w.found[id].says {
			if old.witness == m.ID {
				t.says[len(t.says)-1] = statement{witness: m.ID, hears: old.hears, isSlow: old.isSlow, isOld: true}
			}
		}
	}
	if w.found == nil {
		w.found = map[identity.NodeID]testimony{}
	}
	w.found[id] = t
}

// note keeps the answer to a question that was asked at began.
func (w *witnesses) note(id identity.NodeID, began time.Time, witness identity.NodeID, hears bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.found[id].says {
		if s.witness == witness && (hears || w.found[id].asked.Equal(began)) {
			w.found[id].says[i] = statement{witness: witness, hears: hears, isSlow: time.Since(began) > AnswerTimeout/4}
		}
	}
}

// dropOverdue ends the old statements of witnesses that were quick the last time, and have not answered now.
func (w *witnesses) dropOverdue(ids []identity.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		for i, s := range w.found[id].says {
			w.found[id].says[i].hears = s.hears && (s.isSlow || !s.isOld)
		}
	}
}

// mayBeSlow reports whether a late answer is no reason to doubt a member's path. Its witnesses would ping
// it at each look. A mobile radio needs time to wake, whatever the round trip is.
func mayBeSlow(m mesh.Member) bool {
	return m.Path != "" && (m.Metered || max(m.RoundTrip, m.LatestRoundTrip) > AnswerTimeout/4)
}

// reach rates how likely a member hears nodes in other networks.
func reach(m mesh.Member) int {
	switch {
	case m.Relays:
		return 2
	case slices.ContainsFunc(m.Endpoints, func(at netip.AddrPort) bool { return mesh.IsPublic(at.Addr()) }):
		return 1
	}
	return 0
}

// WitnessProtocol asks a member whether a node answers its ping. The request is a witnessRequest, the
// answer a witnessAnswer (see cluster.Cluster.Ask).
const WitnessProtocol = "witness/1"

type witnessRequest struct {
	Node identity.NodeID `json:"node"`
}

type witnessAnswer struct {
	Answers bool `json:"answers"`
}

// askWitness is SilenceConfig.AskWitness.
func (mon *Monitor) askWitness(ctx context.Context, witness, node identity.NodeID) bool {
	var answer witnessAnswer
	return mon.cluster.Ask(ctx, witness, WitnessProtocol, witnessRequest{node}, &answer) == nil && answer.Answers
}

// IsHeardByPeers asks the members that have a path whether they hear a node, which need not be a member here.
func (mon *Monitor) IsHeardByPeers(ctx context.Context, node identity.NodeID) bool {
	ctx, cancel := context.WithTimeout(ctx, witnessTimeout)
	defer cancel()
	var asking sync.WaitGroup
	var isHeard atomic.Bool
	for _, n := range mon.Nodes() {
		if !n.Self && n.State == client.NodeAlive && n.Path != "" {
			asking.Go(func() { isHeard.CompareAndSwap(false, mon.askWitness(ctx, n.ID, node)) })
		}
	}
	asking.Wait()
	return isHeard.Load()
}

func (mon *Monitor) serveWitness(ctx context.Context, request witnessRequest, _ identity.NodeID) any {
	return witnessAnswer{Answers: slices.Contains(mon.cluster.Peers(), request.Node) && mon.cluster.Answers(ctx, request.Node)}
}
