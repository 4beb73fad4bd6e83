package reconnect

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// The gauge sends one probe in each probeGap. At least minReflectors members take turns, so that one member's
	// own slow link does not count as congestion at the hub.
	probeGap      = 50 * time.Millisecond
	minReflectors = 6
	// A probe is late if it takes maxQueueDelay longer than the member's shortest round trip plus an eighth.
	// It must exceed the jitter of mobile links, or a fast hub with such members would count as congested.
	maxQueueDelay = 100 * time.Millisecond
	// The link is congested if minLate of the last keptResults probes were late or lost.
	minLate, keptResults = 3, 4
	// resultsLifetime is how long the results are valid without a new one.
	resultsLifetime = time.Second
	// shortestLifetime is how long a member's shortest round trip is kept without a similar one, because
	// routes change.
	shortestLifetime = 30 * time.Second
	// A member that has not responded is probed again after retryGap. After maxUnanswered probes, it is dropped.
	retryGap      = time.Second
	maxUnanswered = 3
)

type linkState int

const (
	uncertain linkState = iota // no member has a path, or the last two probes were late
	uncongested
	congested
)

// Response is a member's response to any probe on its path.
type Response struct {
	Member    identity.NodeID
	RoundTrip time.Duration
	IsMetered bool // the member is probed only if there are too few others
}

// reflector is a member that the gauge can probe.
type reflector struct {
	id         identity.NodeID
	isMetered  bool
	shortest   time.Duration // the shortest recent round trip
	shortestAt time.Duration

	probedAt   time.Duration // 0 if it has never been probed
	isAwaited  bool          // the last probe has no result yet
	unanswered int
}

// gauge finds out whether the hub's own link is congested. It prefers the same few members, because it can learn
// their shortest round trips only from repeated probes.
type gauge struct {
	reflectors   []*reflector // in the order of their first responses
	nextProbe    time.Duration
	lastResponse time.Duration

	wasLate    []bool // the latest results, oldest first
	lastResult time.Duration
}

func (g *gauge) handleResponse(now time.Duration, response Response) {
	i := slices.IndexFunc(g.reflectors, func(r *reflector) bool { return r.id == response.Member })
	if i < 0 {
		i = len(g.reflectors)
		g.reflectors = append(g.reflectors, &reflector{id: response.Member, shortest: response.RoundTrip, shortestAt: now})
	}
	r := g.reflectors[i]
	r.isMetered = response.IsMetered
	r.unanswered = 0
	g.lastResponse = now

	if r.isAwaited {
		r.isAwaited = false
		g.addResult(now, now > r.deadline())
	}
	if response.RoundTrip <= r.shortest+maxQueueDelay/2 {
		r.shortest = min(r.shortest, response.RoundTrip)
		r.shortestAt = now
	} else if now-r.shortestAt >= shortestLifetime {
		r.shortest = response.RoundTrip
		r.shortestAt = now
	}
}

func (r *reflector) deadline() time.Duration { return r.probedAt + r.shortest*9/8 + maxQueueDelay }

// expire counts the probes that have passed their deadlines. It reports whether any others are still awaited.
func (g *gauge) expire(now time.Duration) (isAwaiting bool) {
	for _, r := range g.reflectors {
		switch {
		case !r.isAwaited:
		case now <= r.deadline():
			isAwaiting = true
		default:
			r.isAwaited = false
			if g.lastResponse > r.probedAt { // if nobody responds, the link is down and not congested
				g.addResult(now, true)
			}
		}
	}
	g.remove(func(r *reflector) bool { return !r.isAwaited && r.unanswered >= maxUnanswered })
	return isAwaiting
}

func (g *gauge) remove(match func(*reflector) bool) {
	g.reflectors = slices.DeleteFunc(g.reflectors, match)
}

func (g *gauge) addResult(now time.Duration, isLate bool) {
	if now-g.lastResult >= resultsLifetime {
		g.wasLate = nil
	}
	g.lastResult = now
	g.wasLate = append(g.wasLate, isLate)
	g.wasLate = g.wasLate[max(0, len(g.wasLate)-keptResults):]
}

func (g *gauge) state(now time.Duration) linkState {
	late := 0
	for _, isLate := range g.wasLate {
		if isLate {
			late++
		}
	}

	switch {
	case len(g.reflectors) == 0:
		return uncertain
	case now-g.lastResult >= resultsLifetime:
		return uncongested
	case late >= minLate:
		return congested
	case late >= 2 && !slices.Contains(g.wasLate[len(g.wasLate)-2:], false):
		return uncertain
	}
	return uncongested
}

// startProbe returns the member to probe now, if a probe is due.
func (g *gauge) startProbe(now time.Duration) (id identity.NodeID, isDue bool) {
	if now < g.nextProbe {
		return id, false
	}

	candidates := slices.DeleteFunc(slices.Clone(g.reflectors), func(r *reflector) bool { return r.isMetered })
	if len(candidates) < minReflectors {
		candidates = g.reflectors
	}
	i := slices.IndexFunc(candidates, func(r *reflector) bool { return r.isReady(now) })
	if i < 0 {
		return id, false
	}

	r := candidates[i]
	r.probedAt = now
	r.isAwaited = true
	r.unanswered++
	g.nextProbe = now + probeGap
	return r.id, true
}

// isReady reports whether the member may be probed again.
func (r *reflector) isReady(now time.Duration) bool {
	if r.unanswered > 0 {
		return now >= r.deadline()+retryGap
	}
	return r.probedAt == 0 || now-r.probedAt >= minReflectors*probeGap
}
