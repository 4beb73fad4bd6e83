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
	// ResponseTimeout is how long a host has to respond to a probe when a caller asks for its state.
	ResponseTimeout = 800 * time.Millisecond
	// A host whose round trip is above distantAfter gets one round trip in addition to ResponseTimeout. If its
	// round trip is above slowAfter, Silence does not wait for it.
	distantAfter, slowAfter = ResponseTimeout / 4, ResponseTimeout * 7 / 8
	// A host that was heard from within recentlyHeard is not probed.
	recentlyHeard = time.Second
	// probeCacheTime is how long the results of probes are reused. After that, the hosts are probed again.
	probeCacheTime = 2 * time.Second
	// silenceExpiry is how long a host counts as silent without being probed again.
	silenceExpiry = 5 * time.Second
	// maxConfirmPause is the longest time before Confirm probes a missing host again.
	maxConfirmPause = 15 * time.Minute
	// MaxProbed is the maximum number of hosts that are probed together.
	MaxProbed = 32
)

// SilenceMesh is the part of mesh.Mesh that Silence uses.
type SilenceMesh interface {
	Members() []mesh.Member
	Ask(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID)
}

// SilenceConfig has the arguments of NewSilence. Mesh and Devices are required.
type SilenceConfig struct {
	Mesh    SilenceMesh              // probes the hosts
	Devices func() []registry.Status // returns all devices of the cluster
	// AskWitness asks the member witness whether node responds to it. Default: no member is asked.
	AskWitness func(ctx context.Context, witness, node identity.NodeID) bool
	// IsStarting reports whether this agent has just started. During that time, a host that has never been heard
	// from does not count as silent, because the first contact may take longer than ResponseTimeout. Default:
	// false.
	IsStarting func() bool
	// IsPacing is mesh.Topology.IsPacing. Default: false.
	IsPacing func(identity.NodeID) bool
}

// Silence finds the hosts that are silent, which means that they do not respond to a probe. Gossip needs half a
// minute to detect a failed host, but a user who lists the hosts wants to know immediately.
//
// Hosts are probed only when a caller asks, or when a host is missing (see Problems). Other members then act as
// witnesses: if a witness can reach the host, the host is not offline, and only the path to it is missing. A
// witness may respond after Ask has returned. Wait waits for those goroutines.
//
// Ask does not wait for a slow host. Such a host counts as silent only when the mesh has lost its path. The
// mesh's timeouts for that depend on the round trip.
//
// It is safe for concurrent use.
type Silence struct {
	config SilenceConfig
	began  time.Time

	asking chan struct{} // holds a token while hosts are being probed; guards asked
	asked  time.Time
	// allowance bounds how often Ask probes metered members.
	allowance metered.Allowance

	mu        sync.Mutex
	silentFor map[identity.NodeID]time.Duration // the hosts that did not respond, and how long each had been silent
	recorded  time.Time                         // when silentFor was last set
	// late holds the hosts that missed ResponseTimeout in the last round of probes, but do not count as silent.
	late []identity.NodeID
	// skipped holds the members that the current round of probes leaves out.
	skipped map[identity.NodeID]bool
	// lastComplete is the time of the last round of probes that skipped no member.
	lastComplete time.Time
	confirmed    time.Time // when Confirm last probed
	// missing holds the hosts that Problems last reported as missing, and when it first reported each.
	missing map[identity.NodeID]time.Time
	relays  map[identity.NodeID]identity.NodeID // the relay of each member's last path; see updateRelays

	witnesses    witnesses
	lastSeen     lastSeen
	storedLeaves storedLeaves
}

// NewSilence returns a Silence for which no host is silent.
func NewSilence(config SilenceConfig) *Silence {
	return &Silence{config: config, began: time.Now(), asking: make(chan struct{}, 1), allowance: metered.Allowance{Burst: meteredBurst, Every: meteredEvery}}
}

// Of returns how long a host has been silent. It returns 0 if the host responded or has not been probed recently.
func (s *Silence) Of(id identity.NodeID) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if time.Since(s.recorded) > silenceExpiry {
		return 0
	}
	return s.silentFor[id]
}

// Ask probes the hosts, unless the last results are recent. It takes at most ResponseTimeout plus the round trip
// of a distant host. Ask runs the functions in parallel alongside the probes, and waits for them.
func (s *Silence) Ask(ctx context.Context, parallel ...func(context.Context)) {
	s.refresh(ctx, func() bool {
		return time.Since(s.lastComplete) >= probeCacheTime && s.allowance.Take(identity.NodeID{})
	}, parallel)
}

// refresh implements Ask and Follow. If there are metered members, includeMetered decides whether they are probed too.
func (s *Silence) refresh(ctx context.Context, includeMetered func() bool, parallel []func(context.Context)) {
	s.asking <- struct{}{}
	defer func() { <-s.asking }()
	skipped := s.meteredMembers()
	if len(skipped) > 0 && includeMetered() {
		skipped = nil
	} else if !s.asked.IsZero() && time.Since(s.asked) < probeCacheTime {
		s.recordLostPaths()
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

// probeAndRecord probes the hosts and records the result. If ctx ends first, the hosts have had too little time
// to respond. It then records nothing and returns false.
func (s *Silence) probeAndRecord(ctx context.Context) bool {
	isStarting := s.config.IsStarting != nil && s.config.IsStarting()
	var leaves map[identity.NodeID]bool
	if !isStarting {
		leaves = s.storedLeaves.toProbe(s.config)
	}
	members := s.nodesToAsk(leaves)
	var ids []identity.NodeID
	for _, m := range members {
		ids = append(ids, m.ID)
	}

	late := s.probe(ctx, ids)
	unanswered := s.allowForRoundTrips(ctx, late)
	if ctx.Err() != nil {
		return false
	}

	silent := s.stillSilent()
	for _, m := range members {
		mayNeedFirstContact := isStarting && m.Heard < 0
		if m.State == mesh.Alive && slices.Contains(unanswered, m.ID) && !mayNeedFirstContact {
			silent[m.ID] = m.Heard + ResponseTimeout
		}
		if leaves[m.ID] && slices.Contains(unanswered, m.ID) {
			s.storedLeaves.setFailed(m.ID)
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.silentFor = silent
	s.late = slices.DeleteFunc(late, func(id identity.NodeID) bool { return slices.Contains(unanswered, id) })
	s.recorded = time.Now()
	if len(s.skipped) == 0 {
		s.lastComplete = s.recorded
	}
	return true
}

// recordLostPaths marks the late hosts as silent whose path the mesh has lost since the last round of probes.
func (s *Silence) recordLostPaths() {
	s.mu.Lock()
	late := s.late
	s.mu.Unlock()
	if len(late) == 0 {
		return
	}

	members := s.config.Mesh.Members()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, m := range members {
		if m.State == mesh.Alive && m.Path == "" && m.Heard > 0 && slices.Contains(late, m.ID) {
			s.silentFor[m.ID] = m.Heard
		}
	}
}

// allowForRoundTrips gives distant hosts one more round trip to respond, and returns the hosts that are still
// silent. A host whose path is slower than slowAfter never counts as silent here.
func (s *Silence) allowForRoundTrips(ctx context.Context, unanswered []identity.NodeID) (silent []identity.NodeID) {
	if len(unanswered) == 0 {
		return nil
	}

	var distant []identity.NodeID
	var longest time.Duration
	for _, m := range s.config.Mesh.Members() {
		roundTrip := max(m.RoundTrip, m.LatestRoundTrip) // a single short sample must not make a slow host count as silent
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
	return append(silent, s.config.Mesh.Ask(ctx, distant)...) // a response to the first probes still counts
}

// Wait blocks until all requests to witnesses have ended. They end when the mesh stops.
func (s *Silence) Wait() { s.witnesses.asking.Wait() }

// probe returns the hosts that do not respond within ResponseTimeout. After half of that time, it also asks
// witnesses about them. For a missing host without a path it asks the witnesses immediately, because the request
// may have to cross two slow links.
func (s *Silence) probe(ctx context.Context, ids []identity.NodeID) (silent []identity.NodeID) {
	ctx, cancel := context.WithTimeout(ctx, ResponseTimeout)
	defer cancel()
	if s.config.AskWitness == nil {
		return s.config.Mesh.Ask(ctx, ids)
	}

	half, cancel := context.WithTimeout(ctx, ResponseTimeout/2)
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
		silent = s.config.Mesh.Ask(ctx, late) // a response to the first probes still counts
	}

	asking.Wait()
	s.witnesses.keep(func(id identity.NodeID) bool { return slices.Contains(silent, id) || s.IsSkipped(id) })
	return silent
}

// pathless returns the hosts among ids that are missing and have no path.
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

// nodesToAsk returns the hosts to probe: those that were not heard from recently, and that are missing or alive
// according to gossip. Hosts with devices, missing hosts and their relays come first. Within each group, the
// host that has been silent longest comes first. Any other host is left out if it has no path, because nobody
// needs it now. leaves is the result of storedLeaves.toProbe. Those with devices go before all others.
func (s *Silence) nodesToAsk(leaves map[identity.NodeID]bool) []mesh.Member {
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
		isGone := m.State == mesh.Left || (m.State != mesh.Alive && !isMissing && !leaves[m.ID])
		isLeftOut := m.Self || m.Distant || skipped[m.ID]
		isUnused := !needed[m.ID] && m.Path == ""
		wasJustHeard := m.Heard >= 0 && m.Heard < recentlyHeard
		return isLeftOut || isGone || isUnused || wasJustHeard
	})

	slices.SortFunc(all, func(x, y mesh.Member) int {
		switch {
		case leaves[x.ID] && !leaves[y.ID]:
			return -1
		case leaves[y.ID] && !leaves[x.ID]:
			return 1
		case needed[x.ID] == needed[y.ID]:
			return cmp.Compare(y.Heard, x.Heard)
		case needed[x.ID]:
			return -1
		}
		return 1
	})
	return all[:min(len(all), MaxProbed)]
}

// setMissing records the hosts that are missing now. It omits dormant members, because asking witnesses about
// them would cause traffic at the sites for ever.
func (s *Silence) setMissing(now map[identity.NodeID]bool, members []mesh.Member) {
	for _, m := range members {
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

// Confirm is like Ask, for a caller that polls regularly. It probes only missing hosts and their relays. The
// longer they have been missing, the less often it probes. It reports whether it has probed.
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

// skippedByConfirm returns the members that Confirm does not probe. They include this host's hubs: the mesh
// tries to reach those anyway, and urgent probes from all sites would congest the link of a returning hub.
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

// HeardBy returns a member that can reach m although this host cannot. It returns zero if no such member is known.
func (s *Silence) HeardBy(m mesh.Member) identity.NodeID { return cmp.Or(s.witnesses.of(m)...) }

// Mark returns d with the state "away" if its owner is silent, and unchanged otherwise.
func (s *Silence) Mark(d client.Device) client.Device {
	if silent := s.Of(d.NodeID); silent > 0 && d.State != registry.StateAway {
		d.State = registry.StateAway
		d.Detail = fmt.Sprintf("its host has not responded for %v", silent.Round(time.Second))
	}
	return d
}

// Ask probes metered members meteredBurst times in a row, and then once per meteredEvery. That is enough for
// interactive use, and limits the cost of a script that runs `status` in a loop.
const (
	meteredBurst = 20
	meteredEvery = 10 * time.Minute
)

// Follow is like Ask, for a caller that refreshes continuously. It skips the members on a metered link, and all
// members if this host's link is metered. Gossip, sessions and Confirm detect whether those members respond.
func (s *Silence) Follow(ctx context.Context, parallel ...func(context.Context)) {
	s.refresh(ctx, func() bool { return false }, parallel)
}

// IsSkipped reports whether the running call of Ask or Follow skips a metered member. The functions that those
// calls run in parallel use it.
func (s *Silence) IsSkipped(id identity.NodeID) bool {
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

// stillSilent returns the skipped members that did not respond to their last probe and have not been heard from
// since. The map holds how long each has been silent.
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
