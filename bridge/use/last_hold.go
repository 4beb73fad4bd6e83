package use

import (
	"errors"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

// hasLastHold reports whether LastHold replaces Hold.
func (c *Config) hasLastHold() bool { return c.LastHold > c.Hold }

// lastHold decides when Config.LastHold does not apply to a use. It is safe for concurrent use.
type lastHold struct {
	use *Use
	// waitedBefore is how long a resumed use had waited for its first session when this process took it over. It counts
	// only once the program has closed. An open port is not hung up because of a restart.
	waitedBefore time.Duration
}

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
		u.hold = min(u.hold, u.config.Hold)
	}
}

// ignoreAtClose restores Config.Hold for a program that has closed before its first session. Config.LastHold
// only keeps an open port from being hung up. It must not make the command of an exited script arrive minutes later.
func (h lastHold) ignoreAtClose() {
	u := h.use
	u.mu.Lock()
	defer u.mu.Unlock()
	if h.isCutShortLocked() {
		u.hold = max(0, u.config.Hold-h.waitedBefore)
	}
}

// isCutShortLocked reports whether the program has closed before its first session, and so waits only for Config.Hold.
// Use.mu is held.
func (h lastHold) isCutShortLocked() bool {
	u := h.use
	return !u.hadSession && u.config.hasLastHold() && u.reporter.HasClosed.Load()
}

// isCutShort is like isCutShortLocked, but locks Use.mu.
func (h lastHold) isCutShort() bool {
	h.use.mu.Lock()
	defer h.use.mu.Unlock()
	return h.isCutShortLocked()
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
	if h.isCutShortLocked() {
		return waited+h.waitedBefore >= u.config.Hold
	}

	allowed := max(holdOf(accept.HoldMillis), u.config.Hold)
	if u.hold <= allowed || waited < allowed {
		return false
	}

	u.setHoldLocked(accept.HoldMillis)
	u.hold = allowed
	return true
}
