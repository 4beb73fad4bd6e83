package modbus

import (
	"bytes"
	"time"
)

// inSyncReads is the number of doubled reads that must look in sync before the gateway is trusted again. A read that
// looks behind resets the count. Randomly changing values can make a lagging gateway look in sync, but it then looks
// behind at least as often.
const inSyncReads = 32

// lag tracks whether a gateway is one response behind. Each read inherits this state from the previous read.
//
// Neither time nor silence settles the question. A gateway cannot catch up under continuous polling, and some
// gateways keep the extra response until the next request. So reads are sent twice, and the values in the responses
// show the difference:
//
//	requests   A A B B C C
//	in sync    a a b b c c   the value changes with the request
//	behind     . a a b b c   the value changes with the repeat
//
// If the values are all equal, or differ in every response, neither pattern appears. Reads are then still sent
// twice.
type lag struct {
	since  time.Duration // when the unanswered request was sent, or when reads were last paused
	inSync int           // number of doubled reads that looked in sync since one last looked behind

	// These fields describe the read that this state belongs to, and its response.
	response     []byte
	arrivedAt    time.Duration
	followsOther bool // the previous read was a different request
	hasChanged   bool // the response differs from the previous response
}

// isLaterPoll reports whether t was sent too long after a response to be the agent's own repeat of a read.
func (w *ServerWire) isLaterPoll(t *transaction, arrived time.Duration) bool {
	return t.sentAt > arrived+w.config.Pause+w.ConnectPause+reopenTime
}

// trackLag carries the lag state over to t from old, which is the only earlier request that the response may belong
// to. Once Config.LateLimit has passed and the values show a pattern, it pauses reads briefly. The pause lets a
// lagging gateway catch up. If the gateway is in sync, reads are no longer sent twice after the pause.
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

	// A lagging gateway seems faster than it is, because it has a head start. Only the interval between two
	// responses shows its real response time.
	pause := max(2*(now-first.arrivedAt), min(w.promptLimit(t), MinClientTimeout))
	t.holdUntil = now + min(pause, w.config.ResponseTimeout())
	t.lag.since = now
	if isInSync {
		t.pendingUntil = t.holdUntil
	}
}
