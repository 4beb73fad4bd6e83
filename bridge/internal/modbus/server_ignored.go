package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// maxSkipTime bounds how long an ignored read is skipped before the server gets it again.
	maxSkipTime = 2 * time.Minute
	// maxIgnored bounds the list of unanswered reads. The one that was missed longest ago is forgotten first.
	maxIgnored = 64
)

// ignoredReads finds the reads that a server ignores although their unit responds to others.
//
// Each such read leaves a doubt. While that lasts, the next unanswered read blocks the server for a whole timeout,
// because two owed responses could not be told apart. A program that polls in a fixed order would lose the same
// reads in every round. So the Bus skips the ignored read: a request that is not sent cannot cause a wrong value.
type ignoredReads []ignoredRead

// ignoredRead is a read that has had no response since its first miss.
type ignoredRead struct {
	request   []byte
	since     time.Duration // when it was first sent in vain
	isUnitUp  bool          // its unit has responded to another request since the last miss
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

// noteMiss notes a read without a response. From its second miss on, it is skipped for twice as long as it has
// been failing, so a read that was only unlucky is soon sent again.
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

// noteResponse notes the response to a request.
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

// skipIgnored ends the waiting reads that the server ignores, if sending them would hold up the others.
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
