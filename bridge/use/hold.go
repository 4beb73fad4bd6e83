package use

import (
	"errors"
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
		u.config.OnHold(u.hold, u.Exit.kind)
	}
}

// firstHold returns the hold time of a use that has had no session.
func (c *Config) firstHold() time.Duration { return max(c.Hold, c.LastHold) }

// exitWait returns ExitRule.Wait.
func (c *Config) exitWait() time.Duration { return min(c.Hold, session.ExitWait) }

// withdrawn is implemented by errors from Config.Resolve that know whether the device's host has given up its name.
type withdrawn interface{ IsWithdrawn() bool }

func isWithdrawn(err error) bool {
	var cause withdrawn
	return errors.As(err, &cause) && cause.IsWithdrawn()
}

// ignoreLastHold restores Config.Hold if err says that another program has the device, or that its name was withdrawn.
// That is not an outage, so a program without a session must not wait for Config.LastHold.
func (u *Use) ignoreLastHold(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && (isInUse(err) || isWithdrawn(err)) {
		u.hold = min(u.hold, u.config.Hold)
	}
}

// ownerHold returns lifecycle.Offered.OwnerHold.
func (c *Config) ownerHold(accept session.Accept) time.Duration {
	return max(holdOf(accept.HoldMillis), c.Hold)
}

// adoptOwnerHold replaces a Config.LastHold that was outdated.
func (u *Use) adoptOwnerHold(accept session.Accept) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.setHoldLocked(accept.HoldMillis)
	u.hold = u.config.ownerHold(accept)
}

// holdForTurn lets a new program wait for its turn at a printer for as long as the owner allows.
func (u *Use) holdForTurn(why *session.CloseError) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.hold = max(u.hold, holdOf(why.TurnMillis))
}
