package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// overdueRetention is how long a doubt is kept after it has stopped holding requests back.
	overdueRetention = time.Minute
	// maxUnanswered bounds the doubts. It has room for a scan of all units.
	maxUnanswered = 512
	// maxDirectMisses is how many doubts about unit 255 show that no other unit answers for it.
	maxDirectMisses = 4
)

// unansweredRequest is a request whose answer may still come.
type unansweredRequest struct {
	request []byte
	sentAt  time.Duration
	// Before until, the doubt is live: it holds back the reads whose answers look like its own. Then it
	// is overdue until forget: its answer is unlikely, but would put the bus out of step.
	liveUntil, forgetAt time.Duration
	isFromOtherMaster   bool // another master has sent it
	coversOtherMaster   bool // see takeOthers
	// blocksAll: an answer was dropped because it fitted this request and an earlier one. The doubt holds
	// back all requests of its unit and function. Otherwise each would lose its answer in the same way.
	blocksAll bool
	// The same read may be sent again, and then leaves a doubt that lasts longer. That must not go on for
	// ever while other reads wait. So a doubt that isRepeat and hasHeldBack holds back the same read too.
	isRepeat, hasBlockedRead bool
}

// unansweredRequests are the requests whose answers may still come, the oldest first. A unit answers in the order of
// its requests, or skips some. So each answer settles the oldest doubt that it fits.
type unansweredRequests struct {
	entries         []unansweredRequest
	hasOddResponses [256]bool // the unit has given an answer of an unusual size, so sizes tell nothing

	respondsAs map[byte]byte // by unit: the other one that its answers have named
	// directMisses counts the doubts about unit 255. Any answer to a request for it sets mostDirectMisses.
	directMisses int
}

// acceptsAnyUnit reports whether the answer to a request for a unit may name any other. If unit 255 always were loose, a
// dead one would hold back all others.
func (s *unansweredRequests) acceptsAnyUnit(unit byte) bool {
	return unit == broadcast || (unit == directUnit && s.directMisses < maxDirectMisses)
}

// respondingUnit returns the unit that the answers to requests for this one name.
func (s *unansweredRequests) respondingUnit(unit byte) byte {
	if name, ok := s.respondsAs[unit]; ok {
		return name
	}
	return unit
}

// mayConfuse reports whether the answers of two units may look the same.
func (s *unansweredRequests) mayConfuse(a, b byte) bool {
	if s.acceptsAnyUnit(a) || s.acceptsAnyUnit(b) {
		return true
	}
	responderA, responderB := s.respondingUnit(a), s.respondingUnit(b)
	return responderA == responderB || responderA == b || responderB == a
}

// noteRespondingUnit learns from the unit that the answer to a request names.
func (s *unansweredRequests) noteRespondingUnit(request, response []byte) {
	if request[0] == directUnit {
		s.directMisses = maxDirectMisses
	}
	if s.respondsAs == nil {
		s.respondsAs = map[byte]byte{}
	}
	if request[0] != response[0] {
		s.respondsAs[request[0]] = response[0]
	}
}

// matchOf is the function fitOf, with what is known of the request's unit.
func (s *unansweredRequests) matchOf(request, p []byte) match {
	if p[0] != request[0] && p[0] != s.respondingUnit(request[0]) && !s.acceptsAnyUnit(request[0]) {
		return noMatch
	}
	return matchOf(request, p)
}

// hasSameTarget reports whether two requests have the same unit and function. An exception response could then
// belong to either.
func (s *unansweredRequests) hasSameTarget(a, b []byte) bool {
	return a[1] == b[1] && s.mayConfuse(a[0], b[0])
}

// count returns how many doubts are not forgotten.
func (s *unansweredRequests) count(now time.Duration) int {
	return len(slices.DeleteFunc(slices.Clone(s.entries), func(d unansweredRequest) bool { return d.forgetAt <= now }))
}

// add notes a request without an answer.
func (s *unansweredRequests) add(now time.Duration, d unansweredRequest) {
	if d.request[0] == directUnit {
		s.directMisses = min(s.directMisses+1, maxDirectMisses)
	}
	for _, old := range s.entries {
		if old.liveUntil > now && bytes.Equal(old.request, d.request) {
			d.isRepeat = true
			d.hasBlockedRead = d.hasBlockedRead || old.hasBlockedRead
		}
	}
	s.entries = slices.DeleteFunc(s.entries, func(old unansweredRequest) bool {
		liveTime := old.liveUntil - old.sentAt
		isLongOverdue := old.liveUntil <= now && now > old.liveUntil+liveTime
		return old.forgetAt <= now || (isLongOverdue && bytes.Equal(old.request, d.request))
	})
	if len(s.entries) == maxUnanswered {
		at := max(slices.IndexFunc(s.entries, func(old unansweredRequest) bool { return old.liveUntil <= now }), 0)
		s.entries = slices.Delete(s.entries, at, at+1)
	}
	s.entries = append(s.entries, d)
}

// holdUntil returns until when a request has to wait. Writes go on: their answers name the address.
func (s *unansweredRequests) holdUntil(now time.Duration, request []byte) (until time.Duration) {
	for i := range s.entries {
		switch d := &s.entries[i]; {
		case d.liveUntil <= now || !s.hasSameTarget(d.request, request):
		case d.blocksAll:
			until = max(until, d.liveUntil)
		case !IsRead(request):
		case bytes.Equal(d.request, request):
			if d.isRepeat && d.hasBlockedRead {
				until = max(until, d.liveUntil)
			}
		case s.hasOddResponses[request[0]] || ExpectedResponseSize(d.request) == ExpectedResponseSize(request):
			d.hasBlockedRead = true
			until = max(until, d.liveUntil)
		}
	}
	return until
}

// expects reports whether p begins as the usual answer to a doubt does.
func (s *unansweredRequests) expects(now time.Duration, p []byte) bool {
	return slices.ContainsFunc(s.entries, func(d unansweredRequest) bool { return d.forgetAt > now && s.matchOf(d.request, p) == exactMatch })
}

// candidates are the doubts that an answer fits.
type candidates struct {
	oldest int // its index; -1: there is none
	// Some are live; some are of another request than that under way; some are both.
	hasLive, hasDifferent, hasLiveDifferent bool
}

// candidatesFor returns the doubts that an answer fits at least as well as least.
func (s *unansweredRequests) candidatesFor(now time.Duration, response, inFlight []byte, minMatch match) candidates {
	c := candidates{oldest: -1}
	mayBeAny := inFlight != nil && response[0] != inFlight[0] && isWildcardUnit(response[0])
	for i, d := range slices.Backward(s.entries) {
		if d.forgetAt <= now {
			continue
		}
		unitMatches := mayBeAny || s.mayConfuse(d.request[0], response[0])
		if !unitMatches || matchOf(d.request, response) < minMatch {
			continue
		}
		isLive := d.liveUntil > now
		isDifferent := d.coversOtherMaster || !bytes.Equal(d.request, inFlight)
		c.oldest = i
		c.hasLive = c.hasLive || isLive
		c.hasDifferent = c.hasDifferent || isDifferent
		c.hasLiveDifferent = c.hasLiveDifferent || (isLive && isDifferent)
	}
	return c
}

// remove removes a doubt.
func (s *unansweredRequests) remove(i int) unansweredRequest {
	d := s.entries[i]
	s.entries = slices.Delete(s.entries, i, i+1)
	return d
}

// removeForOtherMaster removes the newest doubt if it is another master's and the answer fits it. That master cannot
// be held back, so its answer may really be that of an older doubt. Then the older one stands for both. It
// is prolonged only once: else a master that polls often would keep it for ever.
func (s *unansweredRequests) removeForOtherMaster(now time.Duration, response []byte) (d unansweredRequest, ok bool) {
	last := len(s.entries) - 1
	if last < 0 || !s.entries[last].isFromOtherMaster || s.matchOf(s.entries[last].request, response) == noMatch {
		return unansweredRequest{}, false
	}
	if s.matchOf(s.entries[last].request, response) == partialMatch && s.expects(now, response) {
		return unansweredRequest{}, false
	}
	d = s.remove(last)
	for i := range s.entries {
		if old := &s.entries[i]; old.liveUntil > now && !old.coversOtherMaster && s.matchOf(old.request, response) != noMatch {
			old.coversOtherMaster = true
			old.blocksAll = true
			old.liveUntil = max(old.liveUntil, d.liveUntil)
		}
	}
	return d, true
}

// otherMasterWaitsFor reports whether a unit owes another master an answer.
func (s *unansweredRequests) otherMasterWaitsFor(now time.Duration, unit byte) bool {
	return slices.ContainsFunc(s.entries, func(d unansweredRequest) bool { return d.isFromOtherMaster && d.forgetAt > now && d.request[0] == unit })
}

// removeSkipped removes the doubts that a unit has skipped: it has answered a request that was sent later.
// An exception shows nothing, since a unit that is still at work may send "busy" at once.
func (s *unansweredRequests) removeSkipped(later unansweredRequest, response []byte) {
	if sent := later.sentAt; !isException(response) && later.request[0] == response[0] {
		s.entries = slices.DeleteFunc(s.entries, func(d unansweredRequest) bool {
			wasSkipped := d.request[0] == response[0] && d.sentAt < sent
			stillCoversOtherMaster := d.coversOtherMaster && d.liveUntil >= sent
			return wasSkipped && !stillCoversOtherMaster
		})
	}
}

// prolong makes the doubts last longer, because no answer could arrive for a while after since.
func (s *unansweredRequests) prolong(since, by time.Duration) {
	for i := range s.entries {
		if d := &s.entries[i]; d.liveUntil > since {
			d.liveUntil += by
			d.forgetAt += by
		}
	}
}

// settledAt returns when the last doubt about an own request stops being live.
func (s *unansweredRequests) settledAt() (at time.Duration) {
	for _, d := range s.entries {
		if !d.isFromOtherMaster {
			at = max(at, d.liveUntil)
		}
	}
	return at
}
