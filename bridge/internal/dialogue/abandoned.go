package dialogue

import (
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
)

// maxAbandoned limits the list. Only Modbus writes can pile up in it, and the responses to older ones are passed on.
const maxAbandoned = 256

// abandoned lists the requests that the program has given up, and whose responses may still arrive, oldest first.
type abandoned struct {
	requests []abandonedRequest
	heardAt  time.Time // when the latest byte of such a response arrived
}

type abandonedRequest struct {
	*exchange
	next       *exchange // the write that was sent after it; nil if there is none yet
	wasDrained bool      // the request had drained before next was sent
}

// isSuperseded reports whether the next write has reached the device, and its ACK cannot have overtaken a response to r.
// If r had drained, even a delayed ACK will do. Otherwise, on a link that delays every write, each abandoned request
// would take the response to the next one.
func (r abandonedRequest) isSuperseded(now time.Time, times habit.Times) bool {
	if !r.next.isAcked() {
		return false
	}
	isSameStream := r.next.link.Progress().Resumed == r.next.resumed
	return r.next.isInTime(now, times) || (r.wasDrained && isSameStream)
}

func (a *abandoned) isEmpty() bool { return len(a.requests) == 0 }

func (a *abandoned) add(r *exchange) {
	if len(a.requests) == maxAbandoned {
		a.requests = a.requests[1:]
	}
	a.requests = append(a.requests, abandonedRequest{exchange: r})
}

func (a *abandoned) noteSent(r *exchange) {
	if n := len(a.requests); n > 0 && a.requests[n-1].next == nil {
		latest := &a.requests[n-1]
		latest.next = r
		latest.wasDrained = latest.hasDrained
	}
}

// hasDrained reports whether r has reached the device, and the device has had time for the responses that a delay has
// piled up. After a delay, an ACK can also overtake the responses that were buffered.
func (a *abandoned) hasDrained(r *exchange, now time.Time, times habit.Times) bool {
	if r.link == nil || r.hasDrained {
		return true
	}

	r.refresh()
	wait := max(grace(r.link, times), r.allowance()-r.presentRoundTrip(times))
	hasHadTime := !r.ackedAt.IsZero() && min(now.Sub(r.ackedAt), now.Sub(a.heardAt)) >= wait
	isLinkEmpty := !r.lacksPong(now, times) && now.Sub(r.pongAt) >= graceMargin // a buffered response follows the PONG closely
	r.hasDrained = hasHadTime && isLinkEmpty
	return r.hasDrained
}

// isPending reports whether the response to r may still come because of a delay. Without one, the device has had as
// much time as on a cable.
func (a *abandoned) isPending(r *exchange, now time.Time, times habit.Times) bool {
	switch {
	case r.link == nil || (!r.wasHeld && r.delay(now, times) <= noticeableDelay):
		return false
	case r.patience > 0 && r.isAcked() && r.isInTime(now, times):
		// It was only sent late. Waiting longer than the program did would delay each poll more than the one before.
		wait := max(min(responseTime(times), r.patience), r.allowance())
		return now.Sub(r.sentAt) < wait || now.Sub(a.heardAt) < noticeableDelay
	}
	return !a.hasDrained(r, now, times)
}

// prune forgets the requests that will get no response, such as those to an absent unit. The owner acknowledges a
// request before it forwards the response. So after the ACK of the next request, a response belongs to that one.
func (a *abandoned) prune(now time.Time, times habit.Times) {
	a.requests = slices.DeleteFunc(a.requests, func(r abandonedRequest) bool {
		if r.link == nil || r.next == nil {
			return r.link == nil
		}

		isBeingAnswered := len(r.sample) > 0 && now.Sub(r.lastByteAt) < noticeableDelay
		isFollowed := r.isSuperseded(now, times) || a.hasDrained(r.next, now, times)
		return isFollowed && !isBeingAnswered && !a.isPending(r.exchange, now, times)
	})
}

// holdsBack reports whether the next poll must wait. Otherwise an outage would queue many polls, and send them to a
// bus back to back.
func (a *abandoned) holdsBack(now time.Time, times habit.Times) bool {
	a.prune(now, times)
	return slices.ContainsFunc(a.requests, func(r abandonedRequest) bool { return a.isPending(r.exchange, now, times) })
}

// awaitsAck reports whether the ACK of the latest request may still arrive in time. Call it often until then: the link
// keeps only the time of its latest ACK, so the next one would make the request seem delayed.
func (a *abandoned) awaitsAck(now time.Time, times habit.Times) bool {
	if a.isEmpty() {
		return false
	}
	r := a.requests[len(a.requests)-1]
	return r.link != nil && !r.isAcked() && r.isInTime(now, times)
}

// withdraw drops the polls that the owner has not received. next is the offset that it expects on the new stream.
func (a *abandoned) withdraw(next uint64) {
	a.requests = slices.DeleteFunc(a.requests, func(r abandonedRequest) bool {
		from := r.end - uint64(r.size)
		return r.class == habit.Poll && r.link != nil && r.end > 0 && from >= next && r.link.Withdraw(from, r.end)
	})
}

// discard removes the responses to the requests from the device's bytes, and returns the rest. That is a suffix of p,
// unless earlier bytes have turned out not to be a response. They then precede all of p.
func (a *abandoned) discard(p []byte, now time.Time) []byte {
	for len(p) > 0 && len(a.requests) > 0 {
		r := a.requests[0]
		n, match := r.response.Add(p)
		if match == habit.Foreign {
			p = append(r.response.Reset(), p...)
		} else {
			r.add(p[:n], now)
			a.heardAt = now
			p = p[n:]
		}
		if match != habit.Partial {
			a.requests = a.requests[1:]
		}
	}
	return p
}
