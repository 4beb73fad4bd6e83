package use

import (
	"sync"

	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
)

// YieldTo is for an application that has just closed. The caller closes next when another application wants
// the device; nil means that none will. If the first one has given up on a request in an outage, the use then
// drops its bytes and ends. The caller must call stop when it no longer waits for the use.
//
// Finish does this itself. Call YieldTo only before something else that waits for the owner, such as LowerOutputsAtClose.
func (u *Use) YieldTo(next <-chan struct{}) (stop func()) {
	l := u.Link()
	stats, _ := l.View()
	u.decider.handle(lifecycle.ProgramClosed{
		Unanswered:  l.Unanswered(),
		Silence:     l.Silence(),
		RoundTrip:   max(stats.RoundTrip, u.reporter.roundTrip()),
		HasAssist:   u.assist != nil,
		IsListening: u.listening.Load(),
	})
	stopped := make(chan struct{})
	var watching sync.WaitGroup
	watching.Go(func() {
		select {
		case <-next:
			u.nextProgramWaits()
		case <-stopped:
		}
	})
	return func() {
		close(stopped)
		watching.Wait()
	}
}

// nextProgramWaits abandons the bytes of the closed application, if that is the decision.
func (u *Use) nextProgramWaits() {
	if u.decider.handle(lifecycle.NextProgram{Silence: u.Link().Silence()}).Action != lifecycle.Abandon {
		return
	}
	u.mu.Lock()
	u.isAbandoned = true
	u.mu.Unlock()
	u.Cancel(ErrLocalClosed)
}
