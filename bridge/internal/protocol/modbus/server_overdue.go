package modbus

import (
	"slices"
	"time"
)

// overdueMatches returns the overdue requests before t on this connection that the response matches exactly. A
// request is overdue if it stopped being pending only because time ran out. A gateway's buffer does not empty with
// time, so the response to such a request may still be in it.
func (w *ServerWire) overdueMatches(now time.Duration, t *transaction, response []byte) []*transaction {
	return slices.DeleteFunc(slices.Clone(w.sent[:slices.Index(w.sent, t)]), func(old *transaction) bool {
		hasExpired := old.pendingUntil <= now && old.pendingUntil >= old.sentAt+w.config.LateLimit()
		return !hasExpired || old.sentAt < w.connection.openedAt || matchOf(old.request, response) != exactMatch
	})
}

// mayBeBuffered reports whether a response with the number of t may belong to an overdue request. It returns false
// if no request was given up on this connection, so that an ambiguity from an earlier connection does not cause
// another reconnect.
func (w *ServerWire) mayBeBuffered(now time.Duration, t *transaction, response []byte) bool {
	return w.connection.hasMissed && len(w.overdueMatches(now, t, response)) > 0
}

// isAfterPause reports whether t was sent more than two timeouts after all the earlier requests, which are then
// nearly overdue. The limit is below three timeouts, because a program that polls at that interval pauses for
// slightly less.
func (w *ServerWire) isAfterPause(t *transaction, earlier []*transaction) bool {
	return w.connection.hasMissed && len(earlier) > 0 && t.sentAt > earlier[len(earlier)-1].sentAt+2*w.config.ResponseTimeout()
}

// mayBeOnePollOld reports whether t must be sent again even if it is identical to the earlier request, because its
// response may be left over from the previous poll. A buffered response arrives immediately. After a slow response
// the read is not repeated, because a second read could exceed the client's timeout at every poll.
func (w *ServerWire) mayBeOnePollOld(now time.Duration, t, earlier *transaction) bool {
	isQuick := now < t.sentAt+MinClientTimeout/2
	return w.connection.hasMissed && isQuick && w.isLaterPoll(t, max(earlier.sentAt, earlier.lag.arrivedAt, earlier.holdUntil))
}

// checkMisfit examines a response that has the number of t, but does not match t. If it matches a request that has
// stayed unanswered through a pause, the gateway is behind. A read is then sent again on a new connection, while a
// write keeps this connection until it times out. The agent does not reconnect without this proof, because some
// servers lose the writes that follow a close.
func (w *ServerWire) checkMisfit(now time.Duration, t *transaction, response []byte) {
	earlier := w.pendingMatches(now, t, response, exactMatch)
	followsPause := w.connection.hasMissed && len(earlier) > 0 && earlier[0].followsPause
	if followsPause || w.isAfterPause(t, earlier) || w.mayBeBuffered(now, t, response) {
		w.connection.isBehind = true
		isCurrentRead := t == w.current && IsRead(t.request)
		w.connection.needsRedial = w.connection.needsRedial || isCurrentRead
	}
}
