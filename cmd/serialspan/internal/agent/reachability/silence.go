package reachability

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/client"
	"github.com/serialspan/serialspan/cmd/serialspan/internal/agent/metered"
	"github.com/serialspan/serialspan/mesh"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// AnswerTimeout is how long a node has to answer when somebody asks for its state.
	AnswerTimeout = 800 * time.Millisecond
	// A node with a round trip above distantAfter gets that much longer than AnswerTimeout. Above slowAfter
	// nobody waits for it.
	distantAfter, slowAfter = AnswerTimeout / 4, AnswerTimeout * 7 / 8
	// recentlyHeard: nodes that were heard so recently aren't asked.
	recentlyHeard = time.Second
	// probeCacheTime is how long the answers are used. After that, nodes are asked again.
	probeCacheTime = 2 * time.Second
	// silenceExpiry is how long a node counts as silent without being asked again.
	silenceExpiry = 5 * time.Second
	// maxConfirmPause is the longest time after which Confirm asks about a missed node again.
	maxConfirmPause = 15 * time.Minute
	// MostAsked is how many nodes are asked at once.
	MostAsked = 32
)

// SilenceMesh is what Silence needs of mesh.Mesh.
type SilenceMesh interface {
	Members() []mesh.Member
	Ask(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID)
}

// SilenceConfig has the arguments of NewSilence. Mesh and Devices are required.
type SilenceConfig struct {
	Mesh    SilenceMesh              // asks the nodes
	Devices func() []registry.Status // of the cluster
	// AskWitness reports whether a member says that a node answers it. Default: no member is asked.
	AskWitness func(ctx context.Context, witness, node identity.NodeID) bool
	// IsStarting reports whether this agent has just started. Then a node that was never heard does not
	// count as silent: the first contact may take longer than AnswerTimeout. Default: it has not.
	IsStarting func() bool
}

// Silence knows which nodes don't answer. Gossip needs half a minute to find that out, but
// people who look at a list want to know at once.
//
// Nodes are asked only when somebody looks, or when one is missed. Other members are witnesses then: a node
// that they hear is not offline, but lacks a path. A witness may answer after Ask has returned;
// Wait joins those goroutines.
//
// Ask does not wait for a slow node. Such a node is silent only when the mesh has lost its path, by deadlines
// that follow the round trip.
//
// It is safe for concurrent use.
type Silence struct {
	config SilenceConfig
	began  time.Time

	asking chan struct{} // holds a token while nodes are asked; guards asked
	asked  time.Time
	// allowance bounds how often Ask probes metered members.
	allowance metered.Allowance

	mu        sync.Mutex
	silentFor map[identity.NodeID]time.Duration // nodes that did not answer, and how long they had been silent
	recorded  time.Time                         // when nodes was set
	// skipped are the members that the present look leaves out. whole is when one last left out none.
	skipped      map[identity.NodeID]bool
	lastComplete time.Time
	confirmed    time.Time // when Confirm last asked
	// missing has the nodes that Problems has named last, and since when it does.
	missing map[identity.NodeID]time.Time
	relays  map[identity.NodeID]identity.NodeID // the relay of each member's last path; see noteRelays

	witnesses witnesses
	lastSeen  lastSeen
}

// NewSilence returns a Silence for which no node is silent.
func NewSilence(config SilenceConfig) *Silence {
	return &Silence{config: config, began: time.Now(), asking: make(chan struct{}, 1), allowance: metered.Allowance{Burst: meteredBurst, Every: meteredEvery}}
}

// Of returns for how long a node has been silent, 0 if it answers or wasn't asked.
func (s *Silence) Of(id identity.NodeID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.recorded) > silenceExpiry {
		return 0
	}
	return s.silentFor[id]
}

// Ask asks the nodes, unless the last answers are recent. It takes AnswerTimeout at most, and a distant
// node's round trip. Each function of beside runs at the same time, and Ask waits for it.
func (s *Silence) Ask(ctx context.Context, parallel ...func(context.Context)) {
	s.refresh(ctx, func() bool {
		return time.Since(s.lastComplete) >= probeCacheTime && s.allowance.Take(identity.NodeID{})
	}, parallel)
}

// refresh does the work of Ask and Follow. If there are metered members, mayPay decides whether they are asked too.
func (s *Silence) refresh(ctx context.Context, includeMetered func() bool, parallel []func(context.Context)) {
	s.asking <- struct{}{}
	defer func() { <-s.asking }()
	skipped := s.meteredMembers()
	if len(skipped) > 0 && includeMetered() {
		skipped = nil
	} else if !s.asked.IsZero() && time.Since(s.asked) < probeCacheTime {
		return
	}
	s.setSkipped(skipped)
	var checks sync.WaitGroup
	defer checks.Wait()
	for _, check := range parallel {
		checks.Go(func() { check(ctx) })
	}
	if s.probeAndRecord(ctx) {
		s.asked = time.Now()
	}
}

// probeAndRecord asks the nodes and keeps the result. It returns false if the caller has left, so that the nodes
// had less than AnswerTimeout to answer.
func (s *Silence) probeAndRecord(ctx context.Context) bool {
	isStarting := s.config.IsStarting != nil && s.config.IsStarting()
	members := s.nodesToAsk()
	var ids []identity.NodeID
	for _, m := range members {
		ids = append(ids, m.ID)
	}
	unanswered := s.allowForRoundTrips(ctx, s.probe(ctx, ids))
	if ctx.Err() != nil {
		return false
	}
	silent := s.stillSilent()
	for _, m := range members {
		mayNeedFirstContact := isStarting && m.Heard < 0
		if m.State == mesh.Alive && slices.Contains(unanswered, m.ID) && !mayNeedFirstContact {
			silent[m.ID] = m.Heard + AnswerTimeout
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.silentFor = silent
	s.recorded = time.Now()
	if len(s.skipped) == 0 {
		s.lastComplete = s.recorded
	}
	return true
}

// allowForRoundTrips gives distant nodes one more round trip to answer, and returns the nodes that are still
// silent. A node with a path slower than slowAfter never counts as silent here.
func (s *Silence) allowForRoundTrips(ctx context.Context, unanswered []identity.NodeID) (silent []identity.NodeID) {
	if len(unanswered) == 0 {
		return nil
	}
	var distant []identity.NodeID
	var longest time.Duration
	for _, m := range s.config.Mesh.Members() {
		roundTrip := max(m.RoundTrip, m.LatestRoundTrip) // one short sample must not make a slow node silent
		switch {
		case !slices.Contains(unanswered, m.ID):
		case m.Path == "" || roundTrip <= distantAfter:
			silent = append(silent, m.ID)
		case roundTrip <= slowAfter:
			distant = append(distant, m.ID)
			longest = max(longest, roundTrip)
		}
	}
	if len(distant) == 0 {
		return silent
	}
	ctx, cancel := context.WithTimeout(ctx, longest)
	defer cancel()
	return append(silent, s.config.Mesh.Ask(ctx, distant)...) // an answer to the first probes still counts
}

// Wait blocks until no question to a witness is open. They end when the mesh stops.
func (s *Silence) Wait() { s.witnesses.asking.Wait() }

// probe returns the nodes that do not answer within AnswerTimeout. After half of that time it asks witnesses
// about them too. About a missed node without a path it asks at once, since two slow lines need that time.
func (s *Silence) probe(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, AnswerTimeout)
	defer cancel()
	if s.config.AskWitness == nil {
		return s.config.Mesh.Ask(ctx, ids)
	}
	half, cancel := context.WithTimeout(ctx, AnswerTimeout/2)
	defer cancel()
	var asking sync.WaitGroup
	askWitnesses := func(ids []identity.NodeID) {
		if len(ids) > 0 {
			asking.Go(func() {
				s.witnesses.ask(ctx, s.config, func(m mesh.Member) bool { return slices.Contains(ids, m.ID) })
			})
		}
	}
	pathless := s.pathless(ids)
	askWitnesses(pathless)
	if late := s.config.Mesh.Ask(half, ids); len(late) > 0 {
		askWitnesses(slices.DeleteFunc(slices.Clone(late), func(id identity.NodeID) bool { return slices.Contains(pathless, id) }))
		silent = s.config.Mesh.Ask(ctx, late) // an answer to the first probes still counts
	}
	asking.Wait()
	s.witnesses.keep(func(id identity.NodeID) bool { return slices.Contains(silent, id) || s.IsSpared(id) })
	return silent
}

// pathless returns those of the nodes that are missed and have no path.
func (s *Silence) pathless(ids []identity.NodeID) (found []identity.NodeID) {
	s.mu.Lock()
	missing := s.missing
	s.mu.Unlock()
	for _, m := range s.config.Mesh.Members() {
		if _, isMissing := missing[m.ID]; isMissing && m.Path == "" && slices.Contains(ids, m.ID) {
			found = append(found, m.ID)
		}
	}
	return found
}

// nodesToAsk returns the nodes that were not heard lately, and that gossip calls alive or that are
// missed. Nodes with devices, their relays and missed nodes come first, and among them the one that was
// silent longest. Any other node without a path is left out, since nobody needs it now.
func (s *Silence) nodesToAsk() []mesh.Member {
	s.mu.Lock()
	missing := s.missing
	relays := s.relays
	skipped := s.skipped
	s.mu.Unlock()
	needed := map[identity.NodeID]bool{}
	for _, d := range s.config.Devices() {
		needed[d.Owner] = true
		needed[relays[d.Owner]] = true
	}
	for id := range missing {
		needed[id] = true
		needed[relays[id]] = true
	}
	all := slices.DeleteFunc(s.config.Mesh.Members(), func(m mesh.Member) bool {
		_, isMissing := missing[m.ID]
		isGone := m.State == mesh.Left || (m.State != mesh.Alive && !isMissing)
		isLeftOut := m.Self || m.Distant || skipped[m.ID]
		isUnused := !needed[m.ID] && m.Path == ""
		wasJustHeard := m.Heard >= 0 && m.Heard < recentlyHeard
		return isLeftOut || isGone || isUnused || wasJustHeard
	})
	slices.SortFunc(all, func(x, y mesh.Member) int {
		switch {
		case needed[x.ID] == needed[y.ID]:
			return cmp.Compare(y.Heard, x.Heard)
		case needed[x.ID]:
			return -1
		}
		return 1
	})
	return all[:min(len(all), MostAsked)]
}

// setMissing keeps the nodes that are missed now. It omits dormant ones, since asking witnesses about them
// would cost the sites traffic for ever.
func (s *Silence) setMissing(now map[identity.NodeID]bool) {
	for _, m := range s.config.Mesh.Members() {
		if m.Dormant {
			delete(now, m.ID)
		}
	}
	missing := map[identity.NodeID]time.Time{}
	s.mu.Lock()
	defer s.mu.Unlock()
	for id, is := range now {
		if is {
			missing[id] = cmp.Or(s.missing[id], time.Now())
		}
	}
	s.missing = missing
}

// Confirm is Ask for a caller that looks regularly. It asks only missed nodes and their relays, and the
// longer they are missed, the more rarely. It reports whether it has asked.
func (s *Silence) Confirm(ctx context.Context) bool {
	s.mu.Lock()
	isDue := false
	for _, since := range s.missing {
		sinceLastProbe := min(time.Since(s.lastComplete), time.Since(s.confirmed))
		pause := min(time.Since(since)/2, maxConfirmPause)
		isDue = isDue || sinceLastProbe >= pause
	}
	s.mu.Unlock()
	if isDue {
		s.asking <- struct{}{}
		defer func() { <-s.asking }()
		s.setSkipped(s.skippedByConfirm())
		if s.probeAndRecord(ctx) {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.confirmed = s.recorded
		}
	}
	return isDue
}

// skippedByConfirm returns the members that Confirm leaves out. They include this node's hubs: the mesh looks
// for those anyway, and urgent probes from all sites would congest the link of a returning hub.
func (s *Silence) skippedByConfirm() map[identity.NodeID]bool {
	relevant, found := map[identity.NodeID]bool{}, map[identity.NodeID]bool{}
	s.mu.Lock()
	for id := range s.missing {
		relevant[id] = true
		relevant[s.relays[id]] = true
	}
	s.mu.Unlock()
	for _, m := range s.config.Mesh.Members() {
		if !m.Self && (!relevant[m.ID] || m.Followed) {
			found[m.ID] = true
		}
	}
	return found
}

// HeardBy returns a member that hears m, although this node does not; zero: none is known to.
func (s *Silence) HeardBy(m mesh.Member) identity.NodeID { return cmp.Or(s.witnesses.of(m)...) }

// Mark marks a device whose node doesn't answer.
func (s *Silence) Mark(d client.Device) client.Device {
	if silent := s.Of(d.NodeID); silent > 0 && d.State != registry.StateAway {
		d.State = registry.StateAway
		d.Detail = fmt.Sprintf("its host has not responded for %v", silent.Round(time.Second))
	}
	return d
}

// Ask probes metered members meteredBurst times in a row, and then once in meteredEvery. That is enough
// for a person, and bounds what a script costs that runs `status` in a loop.
const (
	meteredBurst = 20
	meteredEvery = 10 * time.Minute
)

// Follow is Ask for a caller that looks again and again. It leaves out the members whose line is paid by
// the byte, and all if this node's is. Gossip, sessions and Confirm tell whether those answer.
func (s *Silence) Follow(ctx context.Context, parallel ...func(context.Context)) {
	s.refresh(ctx, func() bool { return false }, parallel)
}

// IsSpared reports whether the running call of Ask or Follow skips a metered member. The functions that those
// calls run in parallel use it.
func (s *Silence) IsSpared(id identity.NodeID) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.skipped[id]
}

// meteredMembers returns the other members that it costs money to reach.
func (s *Silence) meteredMembers() map[identity.NodeID]bool {
	members, found := s.config.Mesh.Members(), map[identity.NodeID]bool{}
	isSelf := slices.ContainsFunc(members, func(m mesh.Member) bool { return m.Self && m.Metered })
	for _, m := range members {
		if !m.Self && (m.Metered || isSelf) {
			found[m.ID] = true
		}
	}
	return found
}

func (s *Silence) setSkipped(members map[identity.NodeID]bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.skipped = members
}

// stillSilent returns the spared members that did not answer when they were last asked and have not
// been heard since, each with the length of its silence.
func (s *Silence) stillSilent() map[identity.NodeID]time.Duration {
	s.mu.Lock()
	before := maps.Clone(s.silentFor)
	skipped := s.skipped
	since := time.Since(s.recorded)
	s.mu.Unlock()
	silent := map[identity.NodeID]time.Duration{}
	if len(skipped) == 0 {
		return silent
	}
	for _, m := range s.config.Mesh.Members() {
		wasSilent := before[m.ID] > 0
		isUnheardSince := m.Heard < 0 || m.Heard > since
		if skipped[m.ID] && m.State == mesh.Alive && wasSilent && isUnheardSince {
			silent[m.ID] = before[m.ID] + since
		}
	}
	return silent
}
