package dialogue

import (
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/session"
)

// Saved is what a Dialogue passes on to the next process.
type Saved struct {
	// Abandoned and Last are the requests whose responses may still arrive. The program may still wait for Last.
	Abandoned []SavedRequest `cbor:"Abandoned,omitempty"`
	Last      *SavedRequest  `cbor:"Last,omitempty"`
	// CommandEnd is the offset after the latest command, if the owner has not acknowledged it.
	CommandEnd uint64 `cbor:"CommandEnd,omitempty"`
	// HasOneOff and HasSetting say that the program relies on what it sent after its open.
	HasOneOff  bool `cbor:"HasOneOff,omitempty"`
	HasSetting bool `cbor:"HasSetting,omitempty"`
	// IsUnknown says that it may, because the record of an earlier process is missing.
	IsUnknown bool `cbor:"IsUnknown,omitempty"`
	// Confirmed is how many different commands its printer has confirmed.
	Confirmed int32 `cbor:"Confirmed,omitempty"`
}

// SavedRequest is a request with a known syntax.
type SavedRequest struct {
	Data []byte
	End  uint64 // the offset after it, or 0 if it has yet to be sent
}

// Save returns the state of a stopped Dialogue.
func (d *Dialogue) Save() *Saved {
	d.mu.Lock()
	defer d.mu.Unlock()

	s := &Saved{IsUnknown: d.ledger.setup.isUnknown && d.ledger.setup.mayBeNeeded(), Confirmed: d.Printer.confirmed.Load()}
	if d.ledger.setup.isNeeded() {
		s.HasOneOff, s.HasSetting = d.ledger.setup.summary()
	}
	if d.ledger.hasCommand(0) {
		s.CommandEnd = d.ledger.command.end
	}
	for _, r := range d.abandoned.requests {
		if isInSession(r.exchange) {
			s.Abandoned = append(s.Abandoned, SavedRequest{Data: r.data, End: r.end})
		}
	}

	switch r := d.last; {
	case r == nil || r.syntax == habit.Unknown:
	case r.class == habit.Poll && (d.held == r || (d.hadLateAtStop && r.isAnswered())):
		s.Last = &SavedRequest{Data: r.data}
	case isInSession(r) && !r.isAnswered():
		s.Last = &SavedRequest{Data: r.data, End: r.end}
	}
	return s
}

// isInSession reports whether r was sent on the link that is being saved.
func isInSession(r *exchange) bool { return r.link != nil && r.end > 0 && !r.link.IsClosed() }

// Restore continues the Dialogue of the previous process on the restored link. s is nil if that process has saved
// nothing. Any unacknowledged byte may then be a command, and the program may have set its device up.
func (d *Dialogue) Restore(s *Saved, l *link.Consumer) {
	if s == nil {
		s = &Saved{IsUnknown: true}
		if p := l.Progress(); p.Sent > p.Acknowledged {
			s.CommandEnd = p.Sent
		}
	}

	d.mu.Lock()
	defer d.mu.Unlock()
	d.link = l
	d.ledger.setup.hasOneOff = s.HasOneOff
	d.ledger.setup.hasSetting = s.HasSetting
	d.ledger.setup.isUnknown = s.IsUnknown
	d.ledger.hadSetup = s.HasOneOff
	d.Printer.confirmed.Store(s.Confirmed)
	if s.CommandEnd > 0 {
		d.ledger.command = &exchange{link: l, end: s.CommandEnd}
	}

	restore := func(saved SavedRequest) *exchange {
		// The restart counts as a delay, after which the program may have timed out.
		r := d.newExchange(saved.Data, d.config.Clock.Now().Earlier(session.UnackedDeadAfter), time.Now())
		r.wasHeld = true
		if saved.End > 0 {
			r.link = l
			r.end = saved.End
			r.sentAt = r.at
			d.abandoned.noteSent(r)
		}
		return r
	}
	for _, saved := range s.Abandoned {
		if r := restore(saved); r.syntax != habit.Unknown {
			d.abandoned.add(r)
		}
	}
	if s.Last == nil {
		return
	}

	d.last = restore(*s.Last)
	if d.last.link == nil {
		d.held = d.last
		d.wakeLocked(time.Now())
	}
}

// RestoreUnknown continues the Dialogue of a process that was killed. Its program may have set the device up.
func (d *Dialogue) RestoreUnknown() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.ledger.setup.isUnknown = true
}
