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
	// maxWitnesses is how many members are asked whether they can reach a host.
	maxWitnesses = 3
	// maxSuspects is the maximum number of hosts that witnesses are asked about together.
	maxSuspects = 8
	// witnessPause is the minimum time between two queries about one host. meteredPause applies instead if that
	// host, this host or a witness is on a metered link.
	witnessPause, meteredPause = 5 * time.Second, 2 * time.Minute
	// witnessTimeout is the timeout of a request to a witness. It allows two round trips of 5 s to the witness,
	// and two from there to the host. It is fixed because this host does not know the witness's round trip to
	// the host.
	witnessTimeout = 20 * time.Second
)

// witnesses tracks which members can reach the hosts that this host cannot reach. It is safe for concurrent use.
type witnesses struct {
	asking sync.WaitGroup // counts the outstanding requests

	mu      sync.Mutex
	queries map[identity.NodeID]witnessQuery
}

// witnessQuery is the latest query about one host, with the result from each witness.
type witnessQuery struct {
	asked   time.Time
	results []witnessResult
}

// witnessResult is the latest response of one witness.
type witnessResult struct {
	witness identity.NodeID
	hears   bool
	isSlow  bool // the response took longer than ResponseTimeout/4, so the next one may miss ResponseTimeout
	isOld   bool // the response belongs to an earlier query
}

// isCurrent reports whether the query was made during the member's current silence, and so still applies.
func (t witnessQuery) isCurrent(m mesh.Member) bool {
	if t.asked.IsZero() || m.State == mesh.Left {
		return false
	}
	return m.Heard < 0 || m.Heard > time.Since(t.asked)
}

// of returns the witnesses that can reach m.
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

// keep forgets the hosts for which isKept returns false.
func (w *witnesses) keep(isKept func(identity.NodeID) bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.queries, func(id identity.NodeID, _ witnessQuery) bool { return !isKept(id) })
}

// ask asks a few reachable members whether they can reach the hosts for which isSuspect returns true. It waits
// for the responses until ctx is done. Responses that arrive later are still recorded.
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

	isMetered := slices.ContainsFunc(asked, func(m mesh.Member) bool { return m.Metered }) ||
		slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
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

// begin records a new query about a host. A witness's previous result remains valid until the witness responds again.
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

// record stores a witness's response to the query that was sent at the time began.
func (w *witnesses) record(id identity.NodeID, began time.Time, witness identity.NodeID, hears bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, s := range w.queries[id].results {
		if s.witness == witness && (hears || w.queries[id].asked.Equal(began)) {
			w.queries[id].results[i] = witnessResult{witness: witness, hears: hears, isSlow: time.Since(began) > ResponseTimeout/4}
		}
	}
}

// dropOverdue invalidates the previous results of witnesses that responded quickly last time, but have not
// responded now.
func (w *witnesses) dropOverdue(ids []identity.NodeID) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, id := range ids {
		for i, s := range w.queries[id].results {
			w.queries[id].results[i].hears = s.hears && (s.isSlow || !s.isOld)
		}
	}
}

// mayBeSlow reports whether a member's path is slow enough to explain a late response. Without this check,
// witnesses would ping such a member at every refresh. A metered link always counts as slow, because a mobile
// radio needs time to wake up, whatever its round trip.
func mayBeSlow(m mesh.Member) bool {
	return m.Path != "" && (m.Metered || max(m.RoundTrip, m.LatestRoundTrip) > ResponseTimeout/4)
}

// reachRank rates how likely a member is to reach hosts in other networks. Higher is better.
func reachRank(m mesh.Member) int {
	switch {
	case m.Relays:
		return 2
	case slices.ContainsFunc(m.Endpoints, func(at netip.AddrPort) bool { return mesh.IsPublic(at.Addr()) }):
		return 1
	}
	return 0
}

// WitnessProtocol asks a member whether a host responds to its ping. The request is a witnessRequest, and the
// response is a witnessResponse (see cluster.Cluster.Ask).
const WitnessProtocol = "witness/1"

type witnessRequest struct {
	Node identity.NodeID `json:"node"`
}

type witnessResponse struct {
	Answers bool `json:"answers"`
}

// askWitness implements SilenceConfig.AskWitness.
func (mon *Monitor) askWitness(ctx context.Context, witness, node identity.NodeID) bool {
	var response witnessResponse
	return mon.cluster.Ask(ctx, witness, WitnessProtocol, witnessRequest{node}, &response) == nil && response.Answers
}

// IsHeardByPeers asks all reachable members whether they can reach a host. That host need not be in this host's
// member list.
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
