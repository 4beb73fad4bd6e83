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
	// maxSuspects is how many nodes they are asked about at once.
	maxSuspects = 8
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

	mu      sync.Mutex
	queries map[identity.NodeID]witnessQuery
}

// witnessQuery is the result of the last question about a node.
type witnessQuery struct {
	asked   time.Time
	results []witnessResult
}

// witnessResult is the last answer of one witness.
type witnessResult struct {
	witness identity.NodeID
	hears   bool
	isSlow  bool // the answer took longer than AnswerTimeout/4, so the next one may miss AnswerTimeout
	isOld   bool // it is the answer to an earlier question
}

// isCurrent reports whether the testimony is about the present silence of a member.
func (t witnessQuery) isCurrent(m mesh.Member) bool {
	if t.asked.IsZero() || m.State == mesh.Left {
		return false
	}
	return m.Heard < 0 || m.Heard > time.Since(t.asked)
}

// of returns the members that hear m.
func (w *witnesses) of(m mesh.Member) (heardBy []identity.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if t := w.queries[m.ID]; t.isCurrent(m) {
		for _, s := range t.results {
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
	maps.DeleteFunc(w.queries, func(id identity.NodeID, _ witnessQuery) bool { return !isKept(id) })
}

// ask asks some members with a path about the doubted ones. It waits for their answers until ctx is done.
// Later answers count too.
func (w *witnesses) ask(ctx context.Context, c SilenceConfig, isSuspect func(mesh.Member) bool) {
	members := c.Mesh.Members()
	isHub := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Hub })
	asked := slices.DeleteFunc(slices.Clone(members), func(m mesh.Member) bool {
		if m.Distant || (isHub && !m.Relays) { // a site that reaches only its hub knows no more than the hub
			return true
		}
		isReachable := m.State == mesh.Alive && m.Path != ""
		return m.Self || !isReachable || isSuspect(m)
	})
	slices.SortStableFunc(asked, func(a, b mesh.Member) int { return cmp.Compare(reachRank(b), reachRank(a)) })
	asked = asked[:min(len(asked), maxWitnesses)]
	isMetered := slices.ContainsFunc(asked, func(m mesh.Member) bool { return m.Metered }) || slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	var suspects []identity.NodeID
	w.mu.Lock()
	for _, m := range members {
		t, pause := w.queries[m.ID], witnessPause
		if isMetered || m.Metered {
			pause = meteredPause
		}
		needsWitness := isSuspect(m) && !mayBeSlow(m) && m.State != mesh.Left
		isDue := !t.isCurrent(m) || time.Since(t.asked) >= pause
		if needsWitness && isDue && len(suspects) < maxSuspects {
			suspects = append(suspects, m.ID)
			if !t.isCurrent(m) {
				delete(w.queries, m.ID)
			}
		}
	}
	w.mu.Unlock()
	began := time.Now()
	responded := make(chan struct{}, len(suspects)*len(asked))
	for _, id := range suspects {
		w.begin(id, began, asked)
		for _, m := range asked {
			w.asking.Go(func() {
				ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), witnessTimeout)
				defer cancel()
				w.record(id, began, m.ID, c.AskWitness(ctx, m.ID, id))
				responded <- struct{}{}
			})
		}
	}
	for range cap(responded) {
		if !chans.Wait(ctx, responded) {
			w.dropOverdue(suspects)
			return
		}
	}
}

// begin notes a new question about a node. What a witness has said last counts until it answers again.
func (w *witnesses) begin(id identity.NodeID, now time.Time, asked []mesh.Member) {
	w.mu.Lock()
	defer w.mu.Unlock()
	t := witnessQuery{asked: now}
	for _, m := range asked {
		t.results = append(t.results, witnessResult{witness: m.ID})
		for _, old := range w.queries[id].results {
			if old.witness == m.ID {
				t.results[len(t.results)-1] = witnessResult{witness: m.ID, hears: old.hears, isSlow: old.isSlow, isOld: true}
			}
		}
	}
	if w.queries == nil {
		w.queries = map[identity.NodeID]witnessQuery{}
	}
	w.queries[id] = t
}

// record keeps the answer to a question that was asked at began.
func (w *witnesses) record(id identity.NodeID, began time.Time, witness identity.NodeID, hears bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.queries[id].results {
		if s.witness == witness && (hears || w.queries[id].asked.Equal(began)) {
			w.queries[id].results[i] = witnessResult{witness: witness, hears: hears, isSlow: time.Since(began) > AnswerTimeout/4}
		}
	}
}

// dropOverdue ends the old statements of witnesses that were quick the last time, and have not answered now.
func (w *witnesses) dropOverdue(ids []identity.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		for i, s := range w.queries[id].results {
			w.queries[id].results[i].hears = s.hears && (s.isSlow || !s.isOld)
		}
	}
}

// mayBeSlow reports whether a late answer is no reason to doubt a member's path. Its witnesses would ping
// it at each look. A mobile radio needs time to wake, whatever the round trip is.
func mayBeSlow(m mesh.Member) bool {
	return m.Path != "" && (m.Metered || max(m.RoundTrip, m.LatestRoundTrip) > AnswerTimeout/4)
}

// reachRank rates how likely a member hears nodes in other networks.
func reachRank(m mesh.Member) int {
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

type witnessResponse struct {
	Answers bool `json:"answers"`
}

// askWitness is SilenceConfig.AskWitness.
func (mon *Monitor) askWitness(ctx context.Context, witness, node identity.NodeID) bool {
	var response witnessResponse
	return mon.cluster.Ask(ctx, witness, WitnessProtocol, witnessRequest{node}, &response) == nil && response.Answers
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
	return witnessResponse{Answers: slices.Contains(mon.cluster.Peers(), request.Node) && mon.cluster.Answers(ctx, request.Node)}
}
