package device

import (
	"cmp"
	"context"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
)

// trial holds line settings that a browser tab has set. They end with the tab's session, or when a program or
// the rule sets others. Of several trials, the newest is in force.
type trial struct {
	by   *lease
	line line.Settings
}

// keptLocked is kept for a caller that holds mu.
func (s *settings) keptLocked() overrides {
	kept := s.override
	if len(s.trials) > 0 {
		kept.line = s.trials[len(s.trials)-1].line
	}
	return kept
}

// dropTrialLocked forgets the trial of l, and reports whether it was in force. mu is held.
func (s *settings) dropTrialLocked(l *lease) bool {
	wasInForce := len(s.trials) > 0 && s.trials[len(s.trials)-1].by == l
	s.trials = slices.DeleteFunc(s.trials, func(t trial) bool { return t.by == l })
	return wasInForce
}

// endTrial lets the driver send the last bytes of a tab that has left, and then undoes the tab's line settings.
func (s *settings) endTrial(l *lease) {
	if port := s.slot.Current(); port != nil {
		_ = s.drain(context.Background(), port, whileSending, func() bool { return false }) // gives up on a stalled port
	}
	s.leases.gate <- struct{}{} // a session that is beginning relies on the settings that it has seen
	defer func() { <-s.leases.gate }()
	defer s.config.Changed()
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.dropTrialLocked(l) {
		return
	}
	earlier := cmp.Or(s.keptLocked().line, s.want().ruleLine())
	if port := s.slot.Current(); port != nil {
		if err := port.SetLine(earlier); err != nil {
			s.log.Warn("line settings not applied", "line", earlier, "err", err)
			return
		}
	}
	for _, other := range s.leases.all() {
		other.link.OfferControl(changedBy(s.config.NameOf(l.peer), earlier))
	}
}
