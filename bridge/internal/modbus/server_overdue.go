package modbus

import (
	"slices"
	"time"
)

// overdueMatches returns the requests before t on this connection that an answer fits, and whose doubts only time has
// ended. Time does not empty a gateway's buffer, so their responses may still be there.
func (w *ServerWire) overdueMatches(now time.Duration, t *transaction, response []byte) []*transaction {
	return slices.DeleteFunc(slices.Clone(w.sent[:slices.Index(w.sent, t)]), func(old *transaction) bool {
		hasExpired := old.pendingUntil <= now && old.pendingUntil >= old.sentAt+w.config.LateLimit()
		return !hasExpired || old.sentAt < w.connection.openedAt || matchOf(old.request, response) != exactMatch
	})
}

// mayBeBuffered reports whether an answer with the number of t may be that of an overdue request. A doubt that
// stems from an earlier connection does not count, so that it costs no further one.
func (w *ServerWire) mayBeBuffered(now time.Duration, t *transaction, response []byte) bool {
	return w.connection.hasMissed && len(w.overdueMatches(now, t, response)) > 0
}

// isAfterPause reports whether all rivals of t are nearly overdue. A program that polls every three timeouts
// pauses for a little less than that.
func (w *ServerWire) isAfterPause(t *transaction, earlier []*transaction) bool {
	return w.connection.hasMissed && len(earlier) > 0 && t.sentAt > earlier[len(earlier)-1].sentAt+2*w.config.AnswerTimeout()
}

// mayBeOnePollOld reports whether t must be sent again even if it equals its rival. A buffered response comes at
// once. A slow one does not count, because a second read could then exceed the client's timeout at every poll.
func (w *ServerWire) mayBeOnePollOld(now time.Duration, t, earlier *transaction) bool {
	isQuick := now < t.sentAt+LeastPatience/2
	return w.connection.hasMissed && isQuick && w.isLaterPoll(t, max(earlier.sentAt, earlier.lag.arrivedAt, earlier.holdUntil))
}

// checkMisfit is for an answer that has the number of t, but does not fit it. If it fits a request whose doubt has
// outlasted a pause, the gateway is behind. A read is then sent again on a new connection; a write keeps this one
// until it is given up. The doubt alone does not justify a reconnect: some servers lose the writes that follow a close.
func (w *ServerWire) checkMisfit(now time.Duration, t *transaction, response []byte) {
	earlier := w.pendingMatches(now, t, response, exactMatch)
	followsPause := w.connection.hasMissed && len(earlier) > 0 && earlier[0].followsPause
	if followsPause || w.isAfterPause(t, earlier) || w.mayBeBuffered(now, t, response) {
		w.connection.isBehind = true
		isCurrentRead := t == w.current && IsRead(t.request)
		w.connection.needsRedial = w.connection.needsRedial || isCurrentRead
	}
}
