package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// overdueRetention is how long an unanswered request is remembered after it has stopped blocking other requests.
	overdueRetention = time.Minute
	// maxUnanswered limits the list of unanswered requests. It is large enough for a scan of all units.
	maxUnanswered = 512
	// maxDirectMisses is the number of unanswered requests to unit 255 after which the bus assumes that no other
	// unit responds to that address.
	maxDirectMisses = 4
)

// unansweredRequest is a request whose response may still arrive. It has usually timed out, but it can also be a
// broadcast or another master's request.
type unansweredRequest struct {
	request []byte
	sentAt  time.Duration
	// The request is live until liveUntil, and blocks reads whose responses would look like its own. It is then
	// overdue until forgetAt. A response to an overdue request is unlikely, but would put the bus out of sync.
	liveUntil, forgetAt time.Duration
	isFromOtherMaster   bool // another master sent the request
	coversOtherMaster   bool // the entry also stands for another master's request; see removeForOtherMaster
	// blocksAll makes the entry block all requests with the same unit and function. It is set when a response was
	// dropped because it matched both this request and an earlier one. Without the block, each following request
	// would lose its response in the same way.
	blocksAll bool
	// An identical read is normally not blocked, and if it also goes unanswered, it extends the block on other
	// reads. That must not continue forever. So an entry that is itself a repeat (isRepeat) and has blocked another
	// read (hasBlockedRead) blocks the identical read too.
	isRepeat, hasBlockedRead bool
}

// unansweredRequests lists the requests whose responses may still arrive, oldest first. A unit responds to its
// requests in order, although it may skip some. So each response is assigned to the oldest request that it matches.
type unansweredRequests struct {
	entries []unansweredRequest
	// hasOddResponses marks the units that have sent a response with an unexpected size, value or address. The size
	// of a response from such a unit does not identify the request.
	hasOddResponses [256]bool

	// respondsAs maps a requested unit to the different unit number that its responses have carried.
	respondsAs map[byte]byte
	// directMisses counts the unanswered requests to unit 255. Any response to such a request sets it to
	// maxDirectMisses.
	directMisses int
}

// acceptsAnyUnit reports whether the response to a request for unit may carry any unit number. For unit 255 that is
// only true at first, because a dead unit 255 would otherwise keep blocking all other units.
func (s *unansweredRequests) acceptsAnyUnit(unit byte) bool {
	return unit == broadcast || (unit == directUnit && s.directMisses < maxDirectMisses)
}

// respondingUnit returns the unit number that is expected in responses to requests for unit.
func (s *unansweredRequests) respondingUnit(unit byte) byte {
	if name, ok := s.respondsAs[unit]; ok {
		return name
	}
	return unit
}

// mayConfuse reports whether responses from the units a and b may look the same.
func (s *unansweredRequests) mayConfuse(a, b byte) bool {
	if s.acceptsAnyUnit(a) || s.acceptsAnyUnit(b) {
		return true
	}
	responderA, responderB := s.respondingUnit(a), s.respondingUnit(b)
	return responderA == responderB || responderA == b || responderB == a
}

// noteRespondingUnit records which unit number the response to a request carried.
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

// matchOf is like the function matchOf, but also checks the unit number against what is known about the request's
// unit.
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

// count returns the number of entries that have not expired.
func (s *unansweredRequests) count(now time.Duration) int {
	return len(slices.DeleteFunc(slices.Clone(s.entries), func(d unansweredRequest) bool { return d.forgetAt <= now }))
}

// add records an unanswered request, and removes entries that are no longer needed.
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

// holdUntil returns the time until which a request is blocked. Only an entry with blocksAll blocks a write, because
// the response to a write contains its address.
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

// expects reports whether p begins like the normal response to one of the unanswered requests.
func (s *unansweredRequests) expects(now time.Duration, p []byte) bool {
	return slices.ContainsFunc(s.entries, func(d unansweredRequest) bool { return d.forgetAt > now && s.matchOf(d.request, p) == exactMatch })
}

// candidates summarises the unanswered requests that a response matches.
type candidates struct {
	oldest int // index of the oldest matching request, or -1
	// These fields say whether any matching request is live, whether any differs from the request in flight, and
	// whether any is both.
	hasLive, hasDifferent, hasLiveDifferent bool
}

// candidatesFor finds the unanswered requests that a response matches at least as well as minMatch.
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

// remove removes the entry at index i, and returns it.
func (s *unansweredRequests) remove(i int) unansweredRequest {
	d := s.entries[i]
	s.entries = slices.Delete(s.entries, i, i+1)
	return d
}

// removeForOtherMaster removes and returns the newest entry, if it is another master's request and the response
// matches it.
//
// The bus cannot delay that master's requests, so the response may really belong to an older live entry. That entry
// then stands for both requests, and stays live for longer. It is extended only once, or a master that polls often
// would keep it live forever.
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

// otherMasterWaitsFor reports whether another master has an unanswered request to the unit.
func (s *unansweredRequests) otherMasterWaitsFor(now time.Duration, unit byte) bool {
	return slices.ContainsFunc(s.entries, func(d unansweredRequest) bool { return d.isFromOtherMaster && d.forgetAt > now && d.request[0] == unit })
}

// removeSkipped removes the requests that a unit has skipped, as shown by its response to a later request. An
// exception proves nothing, because a unit that is still working may immediately respond with "busy".
func (s *unansweredRequests) removeSkipped(later unansweredRequest, response []byte) {
	if sent := later.sentAt; !isException(response) && later.request[0] == response[0] {
		s.entries = slices.DeleteFunc(s.entries, func(d unansweredRequest) bool {
			wasSkipped := d.request[0] == response[0] && d.sentAt < sent
			stillCoversOtherMaster := d.coversOtherMaster && d.liveUntil >= sent
			return wasSkipped && !stillCoversOtherMaster
		})
	}
}

// prolong extends the deadlines of the entries that were live at since. It is called when no response could arrive
// for the duration by.
func (s *unansweredRequests) prolong(since, by time.Duration) {
	for i := range s.entries {
		if d := &s.entries[i]; d.liveUntil > since {
			d.liveUntil += by
			d.forgetAt += by
		}
	}
}

// settledAt returns the time after which none of our own unanswered requests is live.
func (s *unansweredRequests) settledAt() (at time.Duration) {
	for _, d := range s.entries {
		if !d.isFromOtherMaster {
			at = max(at, d.liveUntil)
		}
	}
	return at
}
