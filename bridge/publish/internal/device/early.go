package device

import (
	"github.com/serialspan/serialspan/bridge/publish/internal/early"
	"github.com/serialspan/serialspan/bridge/session"
)

// acceptEarly fills in the fields of an ACCEPT that are about EARLY frames. If the session takes them, its clocks
// are set to count from the consumer's OPEN. Call it before those clocks are read. The caller holds the gate.
func (c *core) acceptEarly(l *lease, open session.Open, accept *session.Accept, isQueued bool) {
	accept.Ticket = new(c.config.Early.Ticket())
	if open.Early == nil || accept.Resumed {
		return
	}

	age, isPrompt := open.Early.Age(*accept.Ticket)
	isSuitable := !c.spec().isPrinter() && c.config.Window >= session.MaxEarly // a printer's clock has a different origin
	switch c.config.Early.Decide(l.peer, open.ID, open.Early.SentAt, isPrompt && isSuitable && !isQueued) {
	case early.Take:
		accept.TakesEarly = true
		l.tookEarly = true
		l.clockLead.Store(int64(age))
		l.link.StartClockAt(age)
	case early.NeverTaken:
		accept.NeverTookEarly = open.Early.IsRepeated
	}
}

// isResumedBy reports whether open continues l's session. A consumer whose EARLY frames l has taken may not know that the
// session has begun. The caller holds the gate.
func (l *lease) isResumedBy(open session.Open) bool {
	if open.Resume {
		return !l.mayMeanPredecessor(open)
	}
	return l.tookEarly && open.Early != nil && open.Early.IsRepeated
}
