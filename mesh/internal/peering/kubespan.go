package peering

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// kubeSpanHistory records how reliable the KubeSpan path to a member has been. It protects sessions from
// a flapping KubeSpan: after the path has failed, it must respond to several consecutive probes before
// it is used again.
type kubeSpanHistory struct {
	died            bool          // the path has failed, and is not back in use yet
	responsesNeeded int           // the number of consecutive responses needed to use the path again
	responses       int           // the number of consecutive responses so far
	lastResponse    time.Duration // when the last counted response arrived
	usedSince       time.Duration // when the KubeSpan last became the path
}

// noteUse records that r has become the path. It ignores routes outside the KubeSpan.
func (s *kubeSpanHistory) noteUse(now time.Duration, r Route) {
	if r.KubeSpan {
		s.usedSince = now
		s.died = false
		s.responses = 0
	}
}

// noteDeath records that the KubeSpan path has failed, and sets how many responses it needs before it is
// used again.
func (s *kubeSpanHistory) noteDeath(now time.Duration) {
	switch {
	case s.responsesNeeded == 0, now-s.usedSince >= flapWithin:
		s.responsesNeeded = firstResponsesNeeded
	default:
		s.responsesNeeded = min(2*s.responsesNeeded, maxResponsesNeeded)
	}
	s.died = true
	s.responses = 0
}

// noteAttempt is called each time better routes are probed. previous is the time of the attempt before
// this one.
func (s *kubeSpanHistory) noteAttempt(previous time.Duration) {
	if s.lastResponse < previous {
		s.responses = 0 // the previous attempt got no response
	}
}

// noteDeath records that the current path has failed. Only KubeSpan paths have a history.
func (p *peer) noteDeath(now time.Duration) {
	if p.path.KubeSpan {
		p.kubeSpan.noteDeath(now)
	}
}

// acceptUpgrade records a response on r, which is of a better kind than the path. It reports whether the
// path may move to r now.
func (p *peer) acceptUpgrade(now time.Duration, r Route) bool {
	s := &p.kubeSpan
	if !r.KubeSpan || !s.died {
		return true
	}
	if s.responses > 0 && now-s.lastResponse < firstUpgradeGap/2 {
		return false // count only one response per attempt
	}
	s.responses++
	s.lastResponse = now
	if s.responses >= s.responsesNeeded {
		return true
	}
	p.scheduleUpgrade(now + firstUpgradeGap)
	return false
}

// ProbeBack sends a probe on r, the route on which a request from the member has just arrived. Call it
// after Request, if you need a response on that route whatever the current path is.
//
// ProbeBack sends nothing within probeBackGap of its previous probe, or of any probe on r that is still
// pending.
func (m *Machine) ProbeBack(now time.Duration, id identity.NodeID, r Route) []Effect {
	p, ok := m.touch(id)
	if !ok || now < p.nextProbeBack {
		return nil
	}
	for _, f := range p.inFlight {
		if f.route.same(r) && now-f.sentAt < probeBackGap {
			return nil
		}
	}
	p.nextProbeBack = now + probeBackGap
	return []Effect{m.newProbe(now, p, r)}
}

// SetKubeSpan sets the member's addresses in the KubeSpan that it shares with this host. addrs is empty
// if they share none. If the member has a path, new addresses are probed immediately. A KubeSpan path to
// an address that is not in addrs is lost.
func (m *Machine) SetKubeSpan(now time.Duration, id identity.NodeID, addrs []netip.AddrPort) (effects []Effect) {
	p := m.ensurePeer(id)
	isGone := func(r Route) bool {
		return r.KubeSpan && !slices.ContainsFunc(addrs, func(a netip.AddrPort) bool { return a.Addr() == r.Remote.Addr() })
	}
	p.candidates = slices.DeleteFunc(p.candidates, func(c candidate) bool { return isGone(c.route) })

	added := false
	for _, a := range addrs {
		r := Route{Remote: a, KubeSpan: true}
		added = added || !slices.ContainsFunc(p.candidates, func(c candidate) bool { return c.route.same(r) })
		p.addCandidate(r, true)
	}

	switch {
	case isGone(p.path):
		last := now // the path worked until now
		if p.suspicion != notSuspect {
			last = max(p.lastReceived, p.since)
		}
		effects = p.losePath(last)
		p.restartSearch(now)
		effects = append(effects, m.search(now, p)...)
	case added && !p.path.IsZero() && p.mayHaveBetter():
		p.scheduleUpgrade(now)
		effects = m.probeBetterRoutes(now, p)
	}
	return effects
}
