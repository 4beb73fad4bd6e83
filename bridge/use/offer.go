package use

import (
	"cmp"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue"
	"github.com/serialspan/serialspan/bridge/internal/kinds"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use/internal/lifecycle"
)

// offerOf collects the facts about an ACCEPT that the use has not acted on yet: the event for the decider, the gap for the
// Dialogue, and whether the device may have lost power. sentAt is when the OPEN was sent.
func (c *connector) offerOf(accept session.Accept, target Target, sentAt time.Time) (offer lifecycle.Offered, gap dialogue.Gap, wasOff bool) {
	u := c.use
	u.Exit.noteAccept(accept)
	offer = lifecycle.Offered{
		Resumed: accept.Resumed, Hold: u.HoldTime(), OwnerHold: u.config.ownerHold(accept), Silence: c.silence(),
		DeviceWasAway: c.lastStream.deviceAway, Outage: u.reporter.OutageLength(), Stakes: u.follower.stakes(), Exit: u.Exit.facts(),
	}

	power := c.powerGap(accept, offer, target, sentAt)
	wasOff = power.MayHaveLostPower()
	gap = u.follower.gapOf(power, accept)

	offer.PrinterLostPower = wasOff && u.follower.Printer.IsDriven()
	offer.HasOnlyLingered = gap.IsLong && u.follower.isOn() && u.follower.Stakes(0).HasAskedToLinger
	return offer, gap, wasOff
}

// powerGap describes the gap that an ACCEPT would end. It is zero before the program's first session.
func (c *connector) powerGap(accept session.Accept, offer lifecycle.Offered, target Target, sentAt time.Time) lifecycle.PowerGap {
	u := c.use
	state := u.decider.state()
	if !state.HadSession && !state.HadDeviceBefore {
		return lifecycle.PowerGap{}
	}

	gap := u.power.gapBefore(accept, offer.Silence, sentAt)
	gap.HasOutputOff = u.Lines.hasOutputOff()
	hasMoved := !state.Owner.IsZero() && state.Owner != target.Owner
	gap.WasAway = offer.DeviceWasAway || hasMoved || state.HadDeviceBefore
	if accept.Clock != nil && kinds.Of(cmp.Or(target.Kind, u.Exit.lastKind())).IsPrinter {
		gap.Uptime = time.Duration(accept.Clock.Millis) * time.Millisecond
	}
	if state.HadSession {
		gap.Outage = c.outageBefore(offer.Silence)
	}
	return gap
}

// outageBefore returns the length of the outage that an ACCEPT ends. silence is the time since the owner's last frame.
// Call it before recordAccept.
func (c *connector) outageBefore(silence time.Duration) time.Duration {
	outage := c.use.reporter.OutageLength()
	switch {
	case !c.lastStream.wasStalled:
		return outage
	case c.use.Hangup == HangupReplug: // its programs mostly just read, so a needless hang-up costs them little
		return max(outage, silence)
	}
	return max(outage, silence-session.RestPing) // an idle session notices an outage late
}
