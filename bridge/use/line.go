package use

import (
	"context"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// An owner applies the line settings in OPEN only if the device has no other writer. So a use
// that has set the line last also restates it at the start of each session, by a control. When
// the owner of a shared device restarts, the device then gets the settings of the last setter,
// whichever consumer comes back first.

// SetLine sets the line settings for the bytes sent after it, and for later sessions.
func (u *Use) SetLine(s line.Settings) {
	if !u.ReadOnly && !u.isLineQueued(s) {
		u.Control(u.noteLine(s))
	}
}

// AskLine is SetLine, but waits as Ask does.
func (u *Use) AskLine(ctx context.Context, s line.Settings) error { return u.Ask(ctx, u.noteLine(s)) }

// isLineQueued reports whether these settings already wait for a stream. A session has room
// for few controls, and some applications set the same settings again and again.
func (u *Use) isLineQueued(s line.Settings) bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	_, connected := u.link.View()
	return !connected && u.line == s.String() && u.isLinePendingLocked()
}

// isLinePendingLocked reports whether the owner has not acknowledged the latest line settings
// yet. mu is held.
func (u *Use) isLinePendingLocked() bool {
	_, acknowledged := u.link.Offsets()
	return acknowledged < u.lineUntil
}

// noteLine notes new line settings and returns the control that asks the owner for them.
func (u *Use) noteLine(s line.Settings) session.Control {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.restateLocked()
	sent, _ := u.link.Offsets()
	u.line, u.inForce, u.displaced, u.lineUntil = s.String(), u.framed(s), false, sent+1
	return session.Control{Kind: session.KindLine, Line: u.line}
}

// framed returns the settings that the device will have after a request for s. mu is held.
func (u *Use) framed(s line.Settings) line.Settings {
	if u.Frameless {
		return s.WithFrameOf(u.inForce)
	}
	return s
}

// hasLocked reports whether the device has the line settings in text. mu is held.
func (u *Use) hasLocked(text string) bool {
	s, err := line.Parse(text)
	return err == nil && u.framed(s) == u.inForce
}

// restateLocked sends the line settings with which the link begins, if it needs them. It is
// called before the first byte. mu is held.
func (u *Use) restateLocked() {
	if u.restate {
		_ = u.link.Control(session.Control{Kind: session.KindLine, Line: u.openLine}) // there is room: at most a gap was sent
		u.lineUntil, _ = u.link.Offsets()
		u.restate = false
	}
}

// acceptLineLocked notes the line settings in ACCEPT, and restates its own if a new session has
// others. mu is held.
func (u *Use) acceptLineLocked(open session.Open, accept session.Accept) {
	u.inForce, _ = line.Parse(accept.Line) // zero if it is empty
	u.restate = u.restate && !u.hasLocked(u.openLine)
	u.restateLocked()
	if set, err := line.Parse(u.line); err == nil && (u.line != open.Line || u.isLinePendingLocked()) {
		u.inForce = u.framed(set)
	} else if !accept.Resumed {
		u.displaced = !u.hasLocked(u.line)
	}
}

// noteInForceLocked notes line settings that the owner reports during a session. mu is held.
func (u *Use) noteInForceLocked(s line.Settings) {
	u.inForce = s
	if !u.isLinePendingLocked() { // else the owner applies ours after these
		u.displaced = !u.hasLocked(u.line)
	}
}

// withRuleLine fills in RuleLine for an owner that does not publish it. Such an owner gives the
// rule's line to a new session that asks for none and has the device alone.
func withRuleLine(t Target, open session.Open, accept session.Accept) Target {
	if t.RuleLine.IsZero() && !t.InUse && open.Line == "" && !open.Resume {
		t.RuleLine, _ = line.Parse(accept.Line) // zero if it is empty
	}
	return t
}
