package use

import (
	"context"
	"slices"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// Drop switches DTR and RTS off, as the last close of a tty with HUPCL does.
func (u *Use) Drop() {
	u.Control(session.Control{Kind: session.KindModem, Mask: uint64(line.ModemOutputs), AtClose: true})
}

// DropAtClose calls Drop if the device has session.CapabilityHUPCL. Call it before Finish, and only
// for the application's own close. A short application closes before the owner has answered. Then
// DropAtClose waits for the answer, until ctx is done or the use is over.
func (u *Use) DropAtClose(ctx context.Context) {
	defer context.AfterFunc(ctx, func() {
		u.mu.Lock()
		defer u.mu.Unlock()
		u.changed.Broadcast()
	})()
	u.mu.Lock()
	for u.awaitsAnswerLocked() && !u.over && ctx.Err() == nil {
		u.changed.Wait()
	}
	drops := u.open && slices.Contains(u.capabilities, session.CapabilityHUPCL)
	u.mu.Unlock()
	if drops {
		u.Drop()
	}
}

// awaitsAnswerLocked reports whether the application reaches the device in a session whose
// capabilities are not known yet. mu is held.
func (u *Use) awaitsAnswerLocked() bool {
	if u.zwave != nil { // Finish gives up early, and a radio has no use for the wait
		return false
	}
	if u.open {
		return !u.answered // the previous process began the session
	}
	sent, _ := u.link.Offsets()
	return sent > 0 || !u.hadSession && u.attempts > 0 && u.failure == nil
}
