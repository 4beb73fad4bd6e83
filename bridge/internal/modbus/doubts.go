package modbus

import (
	"bytes"
	"slices"
	"time"
)

const (
	// doubtMemory is how long a doubt is kept after it has stopped holding requests back.
	doubtMemory = time.Minute
	// maxDoubts bounds the doubts. It has room for a scan of all units.
	maxDoubts = 512
	// mostDirectMisses is how many doubts about unit 255 show that no other unit answers for it.
	mostDirectMisses = 4
)

// doubt is a request whose answer may still come.
type doubt struct {
	request []byte
	sent    time.Duration
	// Before until, the doubt is live: it holds back the reads whose answers look like its own. Then it
	// is overdue until forget: its answer is unlikely, but would put the bus out of step.
	until, forget time.Duration
	isOthers      bool // another master has sent it
	isShared      bool // see takeOthers
	// isStrict: an answer was dropped because it fitted this request and an earlier one. The doubt holds
	// back all requests of its unit and function. Otherwise each would lose its answer in the same way.
	isStrict bool
	// The same read may be sent again, and then leaves a doubt that lasts longer. That must not go on for
	// ever while other reads wait. So a doubt that isRepeat and hasHeldBack holds back the same read too.
	isRepeat, hasHeldBack bool
}

// doubts are the requests whose answers may still come, the oldest first. A unit answers in the order of
// its requests, or skips some. So each answer settles the oldest doubt that it fits.
type doubts struct {
	all []doubt
	odd [256]bool // the unit has given an answer of an unusual size, so sizes tell nothing

	names map[byte]byte // by unit: the other one that its answers have named
	// directMisses counts the doubts about unit 255. Any answer to a request for it sets mostDirectMisses.
	directMisses int
}

// isLoose reports whether the answer to a request for a unit may name any other. If unit 255 always were loose, a
// dead one would hold back all others.
func (s *doubts) isLoose(unit byte) bool {
	return unit == broadcast || unit == direct && s.directMisses < mostDirectMisses
}

// nameOf returns the unit that the answers to requests for this one name.
func (s *doubts) nameOf(unit byte) byte {
	if name, ok := s.names[unit]; ok {
		return name
	}
	return unit
}

// mayMix reports whether the answers of two units may look the same.
func (s *doubts) mayMix(a, b byte) bool {
	return s.nameOf(a) == s.nameOf(b) || s.nameOf(a) == b || a == s.nameOf(b) || s.isLoose(a) || s.isLoose(b)
}

// noteName learns from the unit that the answer to a request names.
func (s *doubts) noteName(request, answer []byte) {
	if request[0] == direct {
		s.directMisses = mostDirectMisses
	}
	if s.names == nil {
		s.names = map[byte]byte{}
	}
	if request[0] != answer[0] {
		s.names[request[0]] = answer[0]
	}
}

// fitOf is the function fitOf, with what is known of the request's unit.
func (s *doubts) fitOf(request, p []byte) fit {
	if p[0] != request[0] && p[0] != s.nameOf(request[0]) && !s.isLoose(request[0]) {
		return noFit
	}
	return fitOf(request, p)
}

// hasSameTarget reports whether two requests have the same unit and function. An exception response could then
// belong to either.
func (s *doubts) hasSameTarget(a, b []byte) bool { return a[1] == b[1] && s.mayMix(a[0], b[0]) }

// count returns how many doubts are not forgotten.
func (s *doubts) count(now time.Duration) int {
	return len(slices.DeleteFunc(slices.Clone(s.all), func(d doubt) bool { return d.forget <= now }))
}

// add notes a request without an answer.
func (s *doubts) add(now time.Duration, d doubt) {
	if d.request[0] == direct {
		s.directMisses = min(s.directMisses+1, mostDirectMisses)
	}
	for _, old := range s.all {
		if old.until > now && bytes.Equal(old.request, d.request) {
			d.isRepeat, d.hasHeldBack = true, d.hasHeldBack || old.hasHeldBack
		}
	}
	s.all = slices.DeleteFunc(s.all, func(old doubt) bool {
		return old.forget <= now || old.until <= now && bytes.Equal(old.request, d.request) && now > old.until+(old.until-old.sent)
	})
	if len(s.all) == maxDoubts {
		at := max(slices.IndexFunc(s.all, func(old doubt) bool { return old.until <= now }), 0)
		s.all = slices.Delete(s.all, at, at+1)
	}
	s.all = append(s.all, d)
}

// holdUntil returns until when a request has to wait. Writes go on: their answers name the address.
func (s *doubts) holdUntil(now time.Duration, request []byte) (until time.Duration) {
	for i := range s.all {
		switch d := &s.all[i]; {
		case d.until <= now || !s.hasSameTarget(d.request, request):
		case d.isStrict:
			until = max(until, d.until)
		case !IsRead(request):
		case bytes.Equal(d.request, request):
			if d.isRepeat && d.hasHeldBack {
				until = max(until, d.until)
			}
		case s.odd[request[0]] || AnswerSize(d.request) == AnswerSize(request):
			d.hasHeldBack, until = true, max(until, d.until)
		}
	}
	return until
}

// expects reports whether p begins as the usual answer to a doubt does.
func (s *doubts) expects(now time.Duration, p []byte) bool {
	return slices.ContainsFunc(s.all, func(d doubt) bool { return d.forget > now && s.fitOf(d.request, p) == exactFit })
}

// claims are the doubts that an answer fits.
type claims struct {
	oldest int // its index; -1: there is none
	// Some are live; some are of another request than that under way; some are both.
	isLive, isRival, isLiveRival bool
}

// claimsOn returns the doubts that an answer fits at least as well as least.
func (s *doubts) claimsOn(now time.Duration, answer, underWay []byte, least fit) claims {
	c := claims{oldest: -1}
	mayBeAny := underWay != nil && answer[0] != underWay[0] && isGeneral(answer[0])
	for i, d := range slices.Backward(s.all) {
		if d.forget > now && (mayBeAny || s.mayMix(d.request[0], answer[0])) && fitOf(d.request, answer) >= least {
			isLive, isRival := d.until > now, d.isShared || !bytes.Equal(d.request, underWay)
			c = claims{i, c.isLive || isLive, c.isRival || isRival, c.isLiveRival || isLive && isRival}
		}
	}
	return c
}

// take removes a doubt.
func (s *doubts) take(i int) doubt {
	d := s.all[i]
	s.all = slices.Delete(s.all, i, i+1)
	return d
}

// takeOthers removes the newest doubt if it is another master's and the answer fits it. That master cannot
// be held back, so its answer may really be that of an older doubt. Then the older one stands for both. It
// is prolonged only once: else a master that polls often would keep it for ever.
func (s *doubts) takeOthers(now time.Duration, answer []byte) (d doubt, ok bool) {
	last := len(s.all) - 1
	if last < 0 || !s.all[last].isOthers || s.fitOf(s.all[last].request, answer) == noFit {
		return doubt{}, false
	}
	if s.fitOf(s.all[last].request, answer) == oddFit && s.expects(now, answer) {
		return doubt{}, false
	}
	d = s.take(last)
	for i := range s.all {
		if old := &s.all[i]; old.until > now && !old.isShared && s.fitOf(old.request, answer) != noFit {
			old.isShared, old.isStrict, old.until = true, true, max(old.until, d.until)
		}
	}
	return d, true
}

// hasOthers reports whether a unit owes another master an answer.
func (s *doubts) hasOthers(now time.Duration, unit byte) bool {
	return slices.ContainsFunc(s.all, func(d doubt) bool { return d.isOthers && d.forget > now && d.request[0] == unit })
}

// settleBefore removes the doubts that a unit has skipped: it has answered a request that was sent later.
// An exception shows nothing, since a unit that is still at work may send "busy" at once.
func (s *doubts) settleBefore(later doubt, answer []byte) {
	if sent := later.sent; !isException(answer) && later.request[0] == answer[0] {
		s.all = slices.DeleteFunc(s.all, func(d doubt) bool {
			return d.request[0] == answer[0] && d.sent < sent && (!d.isShared || d.until < sent)
		})
	}
}

// prolong makes the doubts last longer, because no answer could arrive for a while after since.
func (s *doubts) prolong(since, by time.Duration) {
	for i := range s.all {
		if d := &s.all[i]; d.until > since {
			d.until, d.forget = d.until+by, d.forget+by
		}
	}
}

// settledAt returns when the last doubt about an own request stops being live.
func (s *doubts) settledAt() (at time.Duration) {
	for _, d := range s.all {
		if !d.isOthers {
			at = max(at, d.until)
		}
	}
	return at
}
