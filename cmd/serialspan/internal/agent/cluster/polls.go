package cluster

import (
	"maps"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

const (
	// longestPoll is the longest session that counts as a poll. It is also the longest time for which a
	// session is hidden from the other members.
	longestPoll = 10 * time.Second
	// longestPollGap is how long after a host's poll its next session is expected to be a poll too.
	longestPollGap = 20 * time.Minute
)

// Session describes an open session on one of this host's devices.
type Session struct {
	ID       session.ID
	Consumer identity.NodeID
	Began    time.Time
}

// pollTracker decides which sessions of one device are hidden from the other members.
//
// A poll is a short session, such as that of a worker that reads a meter once a minute. A hub would send each
// open and each close to every site. So a session is hidden if its consumer's previous session was a recent
// poll. If the session then lasts for longestPoll, it becomes visible after all.
type pollTracker struct {
	sessions []trackedSession
	// pollEnded holds the time at which each consumer's latest session ended, if that session was a recent poll.
	pollEnded map[identity.NodeID]time.Time
	// hasVisibleChange is true if a visible session has begun or ended since the device was last published.
	hasVisibleChange bool
}

type trackedSession struct {
	Session
	isHidden bool
}

func newPollTracker() *pollTracker {
	return &pollTracker{pollEnded: map[identity.NodeID]time.Time{}}
}

// update records the sessions that are open now.
func (p *pollTracker) update(now time.Time, open []Session) {
	p.removeEnded(now, open)
	maps.DeleteFunc(p.pollEnded, func(_ identity.NodeID, ended time.Time) bool { return now.Sub(ended) > longestPollGap })
	for _, s := range open {
		if slices.ContainsFunc(p.sessions, func(known trackedSession) bool { return known.ID == s.ID }) {
			continue
		}
		_, isPoll := p.pollEnded[s.Consumer]
		p.sessions = append(p.sessions, trackedSession{Session: s, isHidden: isPoll})
		if !isPoll {
			p.hasVisibleChange = true
		}
	}
}

// removeEnded forgets the sessions that are no longer open, and records whether each was a poll.
func (p *pollTracker) removeEnded(now time.Time, open []Session) {
	var remaining []trackedSession
	for _, s := range p.sessions {
		if slices.ContainsFunc(open, func(other Session) bool { return other.ID == s.ID }) {
			remaining = append(remaining, s)
			continue
		}
		if now.Sub(s.Began) < longestPoll {
			p.pollEnded[s.Consumer] = now
		} else {
			delete(p.pollEnded, s.Consumer)
		}
		if !s.isHidden {
			p.hasVisibleChange = true
		}
	}
	p.sessions = remaining
}

// hiddenUntil returns the time until which publishing the device's use may wait. It returns the zero time
// if no session is hidden, or if the members must learn of a visible one.
func (p *pollTracker) hiddenUntil() (until time.Time) {
	if p.hasVisibleChange {
		return time.Time{}
	}
	for _, s := range p.sessions {
		end := s.Began.Add(longestPoll)
		if s.isHidden && (until.IsZero() || end.Before(until)) {
			until = end
		}
	}
	return until
}

// markPublished records that the device has been published with all its present sessions.
func (p *pollTracker) markPublished() {
	p.hasVisibleChange = false
	for i := range p.sessions {
		p.sessions[i].isHidden = false
	}
}
