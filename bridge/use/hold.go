package use

import (
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// maxHold limits the hold time in a control. The configuration and ACCEPT have the same limit.
const maxHold = 24 * time.Hour

func holdOf(millis uint64) time.Duration {
	return time.Duration(min(millis, uint64(maxHold.Milliseconds()))) * time.Millisecond
}

// setHoldLocked adopts the hold time that the owner has sent, unless it is 0. mu is held.
func (u *Use) setHoldLocked(millis uint64) {
	if millis == 0 {
		return
	}

	u.hold = holdOf(millis)
	if u.config.OnHold != nil {
		u.config.OnHold(u.hold)
	}
}

// ignoreLastHoldIfInUse restores Config.Hold if the first session was refused with err because another program has the
// device. That is not an outage, so the program must not wait for Config.LastHold.
func (u *Use) ignoreLastHoldIfInUse(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && isInUse(err) {
		u.hold = u.config.Hold
	}
}

// hasOutwaitedHold reports whether the use has waited too long for its first session, because Config.LastHold was
// outdated. The hold time limits how late a command can arrive, so the use must then decline that session. It has
// adopted the owner's hold time, which expires at the next step.
func (u *Use) hasOutwaitedHold(accept session.Accept) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.hadSession || u.longWait.isActive {
		return false
	}

	allowed := max(holdOf(accept.HoldMillis), u.config.Hold)
	waited := time.Since(u.firstTurn.began) + u.Waited
	if u.hold <= allowed || waited < allowed {
		return false
	}

	u.setHoldLocked(accept.HoldMillis)
	u.hold = allowed
	return true
}
