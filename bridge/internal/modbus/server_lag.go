package modbus

import (
	"bytes"
	"time"
)

// lagProbes is how many probes end a doubt if the values prove nothing. One is not enough, because
// the second response may be late just then.
const lagProbes = 3

// lag is the doubt whether a gateway is one response behind. Each read inherits it from the read before.
//
// Time alone cannot end the doubt: under gapless polling, such a gateway never catches up. So once the
// ignored request is older than the late limit, the wire probes. It sends a read twice, and then holds back
// further reads. A gateway that is behind sends a surplus response in that pause, and has then caught up.
type lag struct {
	since  time.Duration // when the ignored request was sent, or the last round of probes failed
	probes int           // in this round
	// isEvident: a read first got the values of the previous read, and then different ones. Silence does not
	// disprove that, since some gateways keep the surplus response until the next request.
	isEvident bool

	// The response to the read that carries the doubt:
	response     []byte
	arrived      time.Duration
	wasDiscarded bool // so the Bus sends the read again
	followsOther bool // the previous read was a different one
	isUnchanged  bool // it equals the previous response
}

// followLag passes the doubt on from old, the only rival of t, and probes if that is due. isRight says that
// the response is right whichever of the two it belongs to. followLag reports whether to deliver it.
func (w *ServerWire) followLag(now time.Duration, t, old *transaction, response []byte, isRight bool) bool {
	before := old.lag
	t.lag = lag{
		since: before.since, probes: before.probes, isEvident: before.isEvident,
		response: response, arrived: now, wasDiscarded: !isRight,
		followsOther: !bytes.Equal(old.request, t.request), isUnchanged: bytes.Equal(before.response, response),
	}
	if !isRight {
		return false
	}
	if before.followsOther && before.isUnchanged && !t.lag.isUnchanged {
		t.lag.isEvident = true
	}
	if now < before.since+w.config.LateLimit() || now > t.began+w.usualTime(t) {
		return true
	}
	if !before.wasDiscarded { // a program that polls a single read needs the repeat for the probe too
		t.lag.wasDiscarded = true
		return false
	}
	if t.began <= before.arrived+w.config.Pause+w.ConnectPause+reopenTime { // else t is a later poll, not the repeat
		w.probe(now, t, before)
	}
	return true
}

// probe holds back reads after the response to t, which repeats the read that carried first. After the last
// probe, the doubt ends with that pause.
func (w *ServerWire) probe(now time.Duration, t *transaction, first lag) {
	// A gateway that is behind seems faster than it is, because it has a head start. Only the interval
	// between two responses shows how long it needs for one.
	pause := max(2*(now-first.arrived), min(w.usualTime(t), LeastPatience))
	t.holdUntil = now + min(pause, w.config.AnswerTimeout())
	t.lag.probes++
	firstWasOwn := first.followsOther && !first.isUnchanged && t.lag.isUnchanged
	switch isLast := t.lag.probes >= lagProbes; {
	case firstWasOwn, isLast && !t.lag.isEvident:
		t.owedUntil = t.holdUntil
	case isLast:
		t.lag.since, t.lag.probes = now, 0
	}
}
