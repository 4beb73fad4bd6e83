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
		u.config.OnHold(u.hold)
	}
}

// hasLastHold reports whether LastHold replaces Hold.
func (c *Config) hasLastHold() bool { return c.LastHold > c.Hold }

// withdrawn is implemented by errors from Config.Resolve that know whether the device's host has given up its name.
type withdrawn interface{ IsWithdrawn() bool }

func isWithdrawn(err error) bool {
	var cause withdrawn
	return errors.As(err, &cause) && cause.IsWithdrawn()
}

// ignoreLastHoldIfNoOutage restores Config.Hold if err says that another program has the device, or that its name was
// withdrawn. That is not an outage, so a program without a session must not wait for Config.LastHold.
func (u *Use) ignoreLastHoldIfNoOutage(err error) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && (isInUse(err) || isWithdrawn(err)) {
		u.hold = u.config.Hold
	}
}

// ignoreLastHoldAtClose restores Config.Hold for a program that has closed before its first session. Config.LastHold
// only keeps an open port from being hung up. It must not make the command of an exited script arrive minutes later.
func (u *Use) ignoreLastHoldAtClose() {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && u.config.hasLastHold() {
		u.hold = u.config.Hold
	}
}

// sparesNextProgram reports whether the end of the hold time is not a hang-up, because the program has closed. The
// next program may already have the same port open, and is entitled to the device's own hold time.
func (u *Use) sparesNextProgram() bool {
	return u.reporter.HasClosed.Load() && (u.HadSession() || u.config.hasLastHold())
}

// hasOutwaitedHold reports whether the use has waited too long for its first session, because Config.LastHold was
// outdated, or because the program closed during the attempt. The hold time limits how late a command can arrive, so
// the use must then decline that session. Its hold time expires at the next step.
func (u *Use) hasOutwaitedHold(accept session.Accept) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.hadSession || u.longWait.isActive {
		return false
	}

	waited := time.Since(u.firstTurn.began) + u.Waited
	if u.config.hasLastHold() && u.reporter.HasClosed.Load() {
		return waited >= u.config.Hold
	}

	allowed := max(holdOf(accept.HoldMillis), u.config.Hold)
	if u.hold <= allowed || waited < allowed {
		return false
	}

	u.setHoldLocked(accept.HoldMillis)
	u.hold = allowed
	return true
}
