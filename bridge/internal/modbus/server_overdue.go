package modbus

import (
	"bytes"
	"slices"
	"time"
)

// overdue returns the requests before t on this connection that an answer fits, and whose doubts only time has
// ended. Time does not empty a gateway's buffer, so their responses may still be there.
func (w *ServerWire) overdue(now time.Duration, t *transaction, answer []byte) []*transaction {
	return slices.DeleteFunc(slices.Clone(w.sent[:slices.Index(w.sent, t)]), func(old *transaction) bool {
		hasExpired := old.owedUntil <= now && old.owedUntil >= old.began+w.config.LateLimit()
		isOverdue := hasExpired || old.followsOverdue
		return !isOverdue || old.began < w.connection.opened || fitOf(old.request, answer) != exactFit
	})
}

// mayBeBuffered reports whether an answer with the number of t may be that of an overdue request. A doubt that
// stems from an earlier connection does not count, so that it costs no further one.
func (w *ServerWire) mayBeBuffered(now time.Duration, t *transaction, answer []byte) bool {
	return w.connection.hasMissed && len(w.overdue(now, t, answer)) > 0
}

// isAfterPause reports whether all rivals of t are nearly overdue. A program that polls every three timeouts
// pauses for a little less than that.
func (w *ServerWire) isAfterPause(t *transaction, rivals []*transaction) bool {
	return w.connection.hasMissed && len(rivals) > 0 && t.began > rivals[len(rivals)-1].began+2*w.config.AnswerTimeout()
}

// resolveOverdue is resolve for a read that has only overdue rivals.
//
// Only a new connection ends that doubt. But the program has just begun to poll again, and some servers refuse
// connections for a while after a close. So with a single rival, reads are sent twice until the next pause.
func (w *ServerWire) resolveOverdue(now time.Duration, t *transaction, answer []byte) (isRight bool) {
	rivals := w.overdue(now, t, answer)
	if t == w.open && len(rivals) > 1 {
		w.connection.isSpent, t.owedUntil = true, t.began+w.config.LateLimit()
		return false
	}
	w.connection.retire(now + w.config.LateLimit())
	old := rivals[0]
	isRight = old.followsOverdue && bytes.Equal(old.request, t.request)
	old.owedUntil, old.followsOverdue, t.followsOverdue = 0, false, t == w.open
	return isRight
}

// checkMisfit is for an answer that has the number of t, but does not fit it. If it fits an overdue request, the
// gateway is behind. A read is then sent again on a new connection; a write keeps this one until it ends.
func (w *ServerWire) checkMisfit(now time.Duration, t *transaction, answer []byte) {
	if w.mayBeBuffered(now, t, answer) || w.isAfterPause(t, w.rivals(now, t, answer, exactFit)) {
		w.connection.retire(now)
		w.connection.isSpent = w.connection.isSpent || t == w.open && IsRead(t.request)
	}
}

// redialIfIdle ends a retired connection between two requests: after a pause of half a timeout, or at its
// deadline. It returns when to call it again.
func (w *ServerWire) redialIfIdle(now time.Duration) (wake time.Duration) {
	if w.connection.retireBy == 0 || w.open != nil {
		return Never
	}
	latest := w.sent[len(w.sent)-1]
	at := min(max(latest.began, w.connection.latest)+w.config.AnswerTimeout()/2, w.connection.retireBy)
	if now < at {
		return at
	}
	w.connection.isSpent = true
	return Never
}
