package dialogue

import (
	"fmt"
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// ErrPowerLost is the loss of a program that drives a Printer.
var ErrPowerLost = fmt.Errorf("%w: the printer may have lost power, so its job must not continue", ErrLoss)

// minConfirmed is the number of different commands that a printer must have confirmed to count as driven.
const minConfirmed = 3

// Printer recognises a program such as a G-code sender, whose commands rely on the temperature and the position that
// its earlier ones have left. Its printer confirms each with "ok". A till only gets answers to its status requests.
//
// Unlike program.getsAnswers, the result lasts, because a sender that times out in an outage leaves commands unanswered.
// The exported methods are safe for concurrent use, and the others need Dialogue.mu.
type Printer struct {
	isEnabled atomic.Bool
	confirmed atomic.Int32   // counts up to minConfirmed
	toldOn    *link.Consumer // the link on which KindNeedsPower was last sent
}

// Enable records whether the device is a printer whose loss of power may hang the program up.
func (p *Printer) Enable(is bool) { p.isEnabled.Store(is) }

// IsDriven reports whether the program must not continue if its printer has lost power.
func (p *Printer) IsDriven() bool { return p.confirmed.Load() >= minConfirmed }

// noteResponse must be called when the response to r has grown.
func (p *Printer) noteResponse(r *exchange) {
	if p.isEnabled.Load() && !p.IsDriven() && r.isNew && habit.SaysOK(r.sample) {
		r.isNew = false
		p.confirmed.Add(1)
	}
	p.tellOwner(r.link)
}

// tellOwner makes the owner drop the program's bytes when it loses the printer. The hang-up may reach it only after
// the printer's return.
func (p *Printer) tellOwner(l *link.Consumer) {
	if p.IsDriven() && p.toldOn != l && l.OfferControl(session.Control{Kind: session.KindNeedsPower}) {
		p.toldOn = l
	}
}
