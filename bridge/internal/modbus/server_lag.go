package modbus

import (
	"bytes"
	"time"
)

// inSyncReads is how many doubled reads must look in step, with none between them that looks behind. Values
// that flicker at random can make a gateway that is behind look in step, but it looks behind at least as often.
const inSyncReads = 32

// lag is the doubt whether a gateway is one response behind. Each read inherits it from the read before.
//
// Neither time nor silence ends the doubt: a gateway cannot catch up under gapless polling, and some keep the
// surplus response until the next request. Only the values of the doubled reads tell the difference:
//
//	requests   A A B B C C
//	in step    a a b b c c   the value changes with the request
//	behind     . a a b b c   the value changes with the repeat
//
// Values that are all equal, or that differ in every response, show neither pattern. The doubt then stays.
type lag struct {
	since  time.Duration // when the ignored request was sent, or reads were last held back
	inSync int           // doubled reads that looked in step, since the last one that looked behind

	// The response to the read that carries the doubt:
	response     []byte
	arrivedAt    time.Duration
	followsOther bool // the previous read was a different one
	hasChanged   bool // it differs from the previous response
}

// isLaterPoll reports whether t began too long after a response to be the agent's own repeat.
func (w *ServerWire) isLaterPoll(t *transaction, arrived time.Duration) bool {
	return t.sentAt > arrived+w.config.Pause+w.ConnectPause+reopenTime
}

// trackLag passes the doubt on from old, the only rival of t. After the late limit, it holds back reads
// briefly. In that pause a gateway that is behind can catch up, and the doubt about one that is in step ends.
func (w *ServerWire) trackLag(now time.Duration, t, old *transaction, response []byte) {
	first := old.lag
	t.lag = lag{
		since: first.since, inSync: first.inSync, response: response, arrivedAt: now,
		followsOther: !bytes.Equal(old.request, t.request), hasChanged: !bytes.Equal(first.response, response),
	}
	isRepeat := first.followsOther && !t.lag.followsOther && !w.isLaterPoll(t, first.arrivedAt)
	if !isRepeat || first.hasChanged == t.lag.hasChanged {
		return
	}
	looksBehind := t.lag.hasChanged
	t.lag.inSync++
	if looksBehind {
		t.lag.inSync = 0
	}
	isInSync := t.lag.inSync >= inSyncReads
	isDue := now >= first.since+w.config.LateLimit() && now <= t.sentAt+w.promptLimit(t)
	isConclusive := isInSync || looksBehind
	if !isDue || !isConclusive {
		return
	}
	// A gateway that is behind seems faster than it is, because it has a head start. Only the interval
	// between two responses shows how long it needs for one.
	pause := max(2*(now-first.arrivedAt), min(w.promptLimit(t), LeastPatience))
	t.holdUntil = now + min(pause, w.config.AnswerTimeout())
	t.lag.since = now
	if isInSync {
		t.pendingUntil = t.holdUntil
	}
}
