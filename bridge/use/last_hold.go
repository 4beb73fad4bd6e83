package use

import (
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// hasLastHold reports whether LastHold replaces Hold.
func (c *Config) hasLastHold() bool { return c.LastHold > c.Hold }

// lastHold decides when Config.LastHold does not apply to a use. It is safe for concurrent use.
type lastHold struct{ use *Use }

// withdrawn is implemented by errors from Config.Resolve that know whether the device's host has given up its name.
type withdrawn interface{ IsWithdrawn() bool }

func isWithdrawn(err error) bool {
	var cause withdrawn
	return errors.As(err, &cause) && cause.IsWithdrawn()
}

// ignoreIfNoOutage restores Config.Hold if err says that another program has the device, or that its name was
// withdrawn. That is not an outage, so a program without a session must not wait for Config.LastHold.
func (h lastHold) ignoreIfNoOutage(err error) {
	u := h.use
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && (isInUse(err) || isWithdrawn(err)) {
		u.hold = u.config.Hold
	}
}

// ignoreAtClose restores Config.Hold for a program that has closed before its first session. Config.LastHold
// only keeps an open port from being hung up. It must not make the command of an exited script arrive minutes later.
func (h lastHold) ignoreAtClose() {
	u := h.use
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hadSession && u.config.hasLastHold() {
		u.hold = u.config.Hold
	}
}

// sparesNextProgram reports whether the end of the hold time is not a hang-up, because the program has closed. The
// next program may already have the same port open, and is entitled to the device's own hold time.
func (h lastHold) sparesNextProgram() bool {
	u := h.use
	return u.reporter.HasClosed.Load() && (u.HadSession() || u.config.hasLastHold())
}

// isOutwaited reports whether the use has waited too long for its first session, because Config.LastHold was
// outdated, or because the program closed during the attempt. The hold time limits how late a command can arrive, so
// the use must then decline that session. Its hold time expires at the next step.
func (h lastHold) isOutwaited(accept session.Accept) bool {
	u := h.use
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
