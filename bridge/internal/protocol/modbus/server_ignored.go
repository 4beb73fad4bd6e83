package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// maxSkipTime is the longest time for which an ignored read is skipped before it is tried again.
	maxSkipTime = 2 * time.Minute
	// maxIgnored limits the list of unanswered reads. The read whose last miss is oldest is removed first.
	maxIgnored = 64
)

// ignoredReads detects the reads that a server ignores although their unit responds to other requests.
//
// Each such read stays pending for a while. During that time, the next unanswered read blocks the server for a whole
// timeout, because two pending responses could not be told apart. A program that polls in a fixed order would lose
// the same reads in every round. So the Bus skips the ignored read, which is safe: a request that is not sent cannot
// cause a wrong value.
type ignoredReads []ignoredRead

// ignoredRead is a read that has had no response since its first miss.
type ignoredRead struct {
	request   []byte
	since     time.Duration // when the read was first sent without getting a response
	isUnitUp  bool          // the unit has responded to another request since the last miss
	skipUntil time.Duration
}

// remove removes the entry of a request, and returns it.
func (s *ignoredReads) remove(request []byte) (r ignoredRead, found bool) {
	at := slices.IndexFunc(*s, func(r ignoredRead) bool { return bytes.Equal(r.request, request) })
	if at < 0 {
		return r, false
	}
	r = (*s)[at]
	*s = slices.Delete(*s, at, at+1)
	return r, true
}

// noteMiss records a read that got no response. If the unit has responded to other requests since the previous miss,
// the read is skipped for twice as long as it has been failing. So a read that failed by chance is soon sent again.
func (s *ignoredReads) noteMiss(now, sent time.Duration, request []byte) {
	r, found := s.remove(request)
	if !found {
		r = ignoredRead{request: request, since: sent}
	}
	if r.isUnitUp {
		r.isUnitUp = false
		r.skipUntil = now + min(2*(now-r.since), maxSkipTime)
	}
	if len(*s) == maxIgnored {
		*s = slices.Delete(*s, 0, 1)
	}
	*s = append(*s, r)
}

// noteResponse records that a request got a response.
func (s *ignoredReads) noteResponse(request []byte) {
	s.remove(request)
	for i, r := range *s {
		if r.request[0] == request[0] {
			(*s)[i].isUnitUp = true
		}
	}
}

// isSkipped reports whether a request is an ignored read that is not due for another attempt. Until the
// unit has responded again, the whole connection may be stuck, and only further misses reveal that.
func (s ignoredReads) isSkipped(now time.Duration, request []byte) bool {
	return slices.ContainsFunc(s, func(r ignoredRead) bool {
		return r.isUnitUp && now < r.skipUntil && bytes.Equal(r.request, request)
	})
}

// skipIgnored ends the queued reads that the server ignores, if sending them would delay other requests.
func (b *Bus[C]) skipIgnored(now time.Duration) {
	server, isServer := b.Wire.(*ServerWire)
	if !isServer || len(b.ignored) == 0 {
		return
	}
	if mayBeOvertaken := server.readsOvertakeAt() <= now && !server.LacksNumbers(); mayBeOvertaken {
		return
	}
	isSkipped := func(e *entry[C]) bool { return len(e.resentFor) == 0 && b.ignored.isSkipped(now, e.Frame) }
	for _, e := range b.schedule.remove(isSkipped) {
		b.evidence.noteSkipped(now, e.Frame)
		b.report.Ended = append(b.report.Ended, Result[C]{Request: e.Request, Outcome: Unsent, IsSkipped: true})
	}
}
