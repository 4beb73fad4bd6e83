package peering

import (
	"net/netip"
	"slices"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
)

// kubeSpanHistory remembers how reliable the KubeSpan path to a member was. A session
// must not suffer from a KubeSpan that comes and goes. So after the path has died, it
// must answer several probes in a row before it is used again.
type kubeSpanHistory struct {
	died            bool // the path died and is not used again yet
	responsesNeeded int  // in a row, before it is used again
	responses       int  // in a row, so far
	lastResponse    time.Duration
	usedSince       time.Duration
}

// noteUse notes that r is the path from now on.
func (s *kubeSpanHistory) noteUse(now time.Duration, r Route) {
	if r.KubeSpan {
		s.usedSince = now
		s.died = false
		s.responses = 0
	}
}

// noteDeath notes that the KubeSpan path has died.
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

// noteAttempt notes that better routes are probed again; last is when they were probed
// before.
func (s *kubeSpanHistory) noteAttempt(previous time.Duration) {
	if s.lastResponse < previous {
		s.responses = 0 // the last try was not answered
	}
}

// noteDeath notes that the path is given up because it is dead.
func (p *peer) noteDeath(now time.Duration) {
	if p.path.KubeSpan {
		p.kubeSpan.noteDeath(now)
	}
}

// acceptUpgrade notes an answer by a better route than the path, and reports whether
// the path may move there now.
func (p *peer) acceptUpgrade(now time.Duration, r Route) bool {
	s := &p.kubeSpan
	if !r.KubeSpan || !s.died {
		return true
	}
	if s.responses > 0 && now-s.lastResponse < firstUpgradeGap/2 {
		return false // a second answer of the same try
	}
	s.responses++
	s.lastResponse = now
	if s.responses >= s.responsesNeeded {
		return true
	}
	p.scheduleUpgrade(now + firstUpgradeGap)
	return false
}

// ProbeBack sends a probe by route r, by which a request of the member has come; call it after
// Request. The caller needs an answer from there, whatever the path is. ProbeBack does nothing
// within probeBackGap of its last probe, or of an unanswered one by r.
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

// SetKubeSpan sets the addresses of a member in the KubeSpan that we are both in, none
// if there is none. New ones are tried at once. A path by any other address in a
// KubeSpan is lost.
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
