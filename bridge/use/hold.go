package use

import "time"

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
		u.config.OnHold(u.hold, u.Exit.kind)
	}
}
