package use

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/incident"
	"github.com/serialspan/serialspan/bridge/internal/lifecycle"
	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/internal/standstill"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// ErrShutdown is the cause of the end of a use's context when this process ends. A use that
// can go on in the next process is then suspended, not closed.
var ErrShutdown = fmt.Errorf("this process is exiting: %w", context.Canceled)

// unknownPause stands for the time in which no process has read the application. No request outlives it.
const unknownPause = session.MaxAnswerWithin

// Saved is a suspended use, for the next process.
type Saved struct {
	// Session is the present session, or the prepared next one if Owner is zero. End is its
	// saved session.End. Born is when it began, on the machine's monotonic clock.
	Session session.ID
	End     []byte
	Born    time.Duration
	Owner   identity.NodeID
	Device  string // the name at Owner
	Hold    time.Duration
	// Opening are the line settings with which the session begins, Line the latest ones that
	// the application has set. Both are texts such as "115200n81".
	Opening  string
	Line     string
	Begun    bool // there was a session
	Attempts uint64
	Assist   *SavedAssist `cbor:"Assist,omitempty"` // nil: it had none
	Zigbee   *SavedZigbee `cbor:"Zigbee,omitempty"` // nil: it had no such assist
	// Displaced: another consumer has set other line settings since Line. LineUntil is the offset
	// after the control for Line; 0: the session has none.
	Displaced bool   `cbor:"Displaced,omitempty"`
	LineUntil uint64 `cbor:"LineUntil,omitempty"`
	// UART has the outputs and the break that the application wants; nil: a record of 0.2.0.
	UART *uart.Saved `cbor:"UART,omitempty"`
	// Past has what no lookup can tell; nil: there was no session, or it is a record of 0.3.0.
	Past *SavedPast `cbor:"Past,omitempty"`
}

// SavedPast is what a suspended use remembers of its last owner, and of an outage that goes on.
type SavedPast struct {
	Owner identity.NodeID // of the last session
	Node  string          // its name
	// Cause says why bytes do not flow; empty: there is no outage. The outage began when Saved.Session had the
	// age Since, which may be negative.
	Cause string
	Since time.Duration
	// IsUnsettled: the last session may have lost bytes for the device that nobody has told of.
	IsUnsettled bool
	// WasOff: the device may have been without power, and the use has not acted on that.
	WasOff bool
}

// closeOrSuspend ends the session, depending on the cause of ctx's end. If it is suspended,
// the owner gets no CLOSE and keeps the session for the hold time.
func (u *Use) closeOrSuspend(ctx context.Context) {
	if !u.SurvivesRestart || !errors.Is(context.Cause(ctx), ErrShutdown) {
		u.endSession(session.CloseError{Code: session.CodeNormal})
		return
	}
	u.mu.Lock()
	u.suspended = true
	l := u.link
	u.mu.Unlock()
	l.Suspend()
	u.closedLinks.Go(l.Wait)
}

// IsSuspended reports whether the use is suspended. Then it still accepts what the
// application writes, for Save.
func (u *Use) IsSuspended() bool {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.suspended
}

// Save returns the suspended use. The caller must have stopped reading the application.
func (u *Use) Save() *Saved {
	var assist Saved
	if u.assist != nil {
		u.assist.save(&assist)
	}
	state := u.decider.state()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.sendPendingControlsLocked()
	settings, signals := u.uart.Save()
	r := &Saved{
		Session: u.link.ID, Owner: u.target.Owner, Device: u.target.Device, Hold: u.hold,
		Opening: settings.Opening.String(), Line: settings.Wanted.String(), Begun: u.hadSession, Attempts: u.attempts,
		Assist: assist.Assist, Zigbee: assist.Zigbee, Displaced: settings.Displaced, LineUntil: settings.End, UART: &signals,
	}
	if u.hadSession {
		r.Past = u.reporter.save(state.Owner, u.link.Age(), u.hasSession)
		r.Past.IsUnsettled = u.counters.mayHaveUnreportedLoss
		r.Past.WasOff = state.MayHaveLostPower
	}
	r.End, r.Born = u.link.Save()
	return r
}

// Resume makes a use go on with a saved one. Call it before Start. What the registry knows of the device is not
// saved: the use looks it up again.
func (u *Use) Resume(from *Saved) error {
	l, err := link.Restore(from.Session, u.config.Window, from.End, from.Born, u.sink(), u.log)
	if err != nil {
		return err
	}
	link.WatchSleep(l, standstill.SleepSteps(u.slept))
	u.link = l
	u.target = Target{Owner: from.Owner, Device: from.Device}
	u.hasSession = from.Owner != identity.NodeID{}
	u.hadSession = from.Begun
	u.attempts = from.Attempts
	if from.Begun {
		past := *cmp.Or(from.Past, &SavedPast{Owner: from.Owner, IsUnsettled: !u.hasSession})
		u.counters.mayHaveUnreportedLoss = past.IsUnsettled
		if !u.hasSession {
			past.Cause = cmp.Or(past.Cause, "its session had ended") // and the next one was prepared at that time
		}
		u.reporter.restore(past, from.Device, l.Age())
		u.decider = newDecider(u.Options, lifecycle.State{HadSession: true, Owner: past.Owner, MayHaveLostPower: past.WasOff})
	}
	settings := uart.SavedLine{Displaced: from.Displaced, End: from.LineUntil}
	settings.Opening, _ = line.Parse(from.Opening) // zero if it is empty
	settings.Wanted, _ = line.Parse(from.Line)
	u.uart.Restore(settings, *cmp.Or(from.UART, &uart.Saved{}))
	if u.StartsInLongWait {
		u.uart.NewSession() // the saved link has none of the settings
	}
	if from.Hold > 0 {
		u.hold = from.Hold
	}
	u.restoreAssist(from)
	u.NoteUnread(unknownPause)
	return nil
}

// Replace makes a use take the place of session id, whose process was killed. Call it before
// Start. The owner ends that session, and gets a gap of unknown size.
func (u *Use) Replace(id session.ID) {
	if id != (session.ID{}) {
		u.right.addSession(id) // goes into Open.Replaces
	}
	u.counters.pendingGap = session.Control{Kind: session.KindGap, Unknown: true}
	u.Report(incident.Lost(incident.Both, 0, "its session did not survive the agent's exit"))
	if u.assist != nil {
		u.assist.noteStateLost()
	}
	u.NoteUnread(unknownPause)
}
