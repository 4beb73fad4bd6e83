package use

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// State is the state of an attachment, or of a use that has no attachment.
type State uint8

// The states of an attachment.
const (
	// Ready means that no program has the attachment open.
	Ready State = iota
	// Connected means that data can be transferred.
	Connected
	// Holding means that the path to the device is broken, but the program's port is still open.
	Holding
	// Kicked means that another consumer has taken the device, and this consumer is waiting for it.
	Kicked
	// Failed means that the symbolic link or the listening socket cannot be created.
	Failed
	// Waiting means that a program has the attachment open, but there is no session yet.
	Waiting
)

// String returns the name of the state in the control API.
func (s State) String() string {
	return [...]string{"ready", "connected", "holding", "kicked", "failed", "waiting"}[s]
}

// Status describes an attachment, or a use that has no attachment. ID, Where and Age are only set for an attachment.
type Status struct {
	ID     string
	Device string // the device name as it was requested
	Kind   string // "pty", "tcp", "rfc2217"
	Where  string // path of the symbolic link, or the listening address
	State  State
	Age    time.Duration // time since this state was first reported
	// Err is the reason why no data can be transferred, or nil.
	Err   error
	Owner identity.NodeID // owner of the current session; zero if there is none
	// Session is the ID of the current session, or zero if there is none.
	Session        session.ID
	Sent, Received uint64 // bytes to and from the device, over all sessions
	Resumed, Gaps  int
	Lost           uint64 // upper bound on the number of bytes lost in the gaps
	// RoundTrip is the round-trip time between this host and the device's owner, or 0 if it was not measured yet.
	RoundTrip time.Duration
	Line      line.Settings // current line settings; zero if unknown
	Users     string        // other users of the device; empty if there are none
	Assist    AssistState
	// AssistReason says why a Zigbee assist is off or refused. Refusals is the number of commands that the assist
	// has refused.
	AssistReason string
	Refusals     int
	// Clients is the number of clients that are connected to an attachment with "busy: share". ClientsDropped is the
	// number of clients that were disconnected because they fell behind.
	Clients, ClientsDropped int
	Modbus                  ModbusCounts
	// IsStarting says that the attachment has not yet tried to create its symbolic link or its listening socket.
	IsStarting bool
	// SuggestedHangup is a Hangup value that may suit the program better. It is HangupNever if the program was hung
	// up after the hold time, HangupReplug if the device has sent nothing since a replug, and otherwise
	// HangupOutage.
	SuggestedHangup Hangup
}

// current returns the present session and its owner, or zero values.
func (u *Use) current() (session.ID, identity.NodeID) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.hasSession {
		return session.ID{}, identity.NodeID{}
	}
	return u.link.ID, u.target.Owner
}

// View is the present state of a use.
type View struct {
	Totals
	Has, Connected bool  // whether the use has a session, and whether it has a stream
	Over           bool  // the use has ended
	Failure        error // why there is no stream, or why the device is unavailable
	RoundTrip      time.Duration
	Users          string
	Line           line.Settings
	// IsInLongWait says that the hold time has expired without a hang-up, and that no session has begun since.
	IsInLongWait bool
}

// View returns the present state of the use.
func (u *Use) View() View {
	u.mu.Lock()
	defer u.mu.Unlock()
	v := View{Totals: u.counters.totals, Has: u.hasSession, Over: u.isOver, Failure: u.failure, Users: u.users, Line: u.Lines.state.Status().Line}
	var stats link.Stats
	stats, v.Connected = u.link.View()
	if u.countsBytesLocked() {
		v.Add(totalsOf(stats))
	}
	v.RoundTrip = stats.RoundTrip
	v.IsInLongWait = u.longWait.isActive
	if away := u.Lines.state.Away(); v.Failure == nil && away != "" {
		v.Failure = &AwayError{Device: u.Device, Text: away}
	}
	return v
}

// Status returns the status of the use, for display.
func (u *Use) Status() Status {
	view := u.View()
	s := Status{
		Device: u.Device, Kind: u.Kind, Err: view.Failure, RoundTrip: view.RoundTrip, Users: view.Users, Line: view.Line,
		Sent: view.Sent, Received: view.Received, Resumed: view.Resumed, Gaps: view.Gaps, Lost: view.Lost,
		Refusals: view.Refusals, Modbus: u.Modbus.Requests.Record.Counts(),
	}
	if u.assist != nil {
		state, reason := u.assist.Status()
		s.Assist, s.AssistReason = AssistState(state), reason
	}

	switch {
	case view.Connected && view.Failure == nil:
		s.State = Connected
	case u.memory.Right.IsKicked():
		s.State = Kicked
	case view.Has:
		s.State = Holding
	default:
		s.State = Waiting
	}
	s.Session, s.Owner = u.current()

	u.mu.Lock()
	defer u.mu.Unlock()
	s.SuggestedHangup = u.advice.suggestion(view.Received)
	return s
}

// AwayError says that the device is unplugged or has failed, and that its owner keeps the session for the hold time.
// It unwraps to session.CodeGone.
type AwayError struct{ Device, Text string }

// Error names the device and the owner's reason.
func (e *AwayError) Error() string {
	return fmt.Sprintf("device %q is unavailable, its session is kept: %s", e.Device, e.Text)
}

// Unwrap returns session.CodeGone.
func (e *AwayError) Unwrap() error { return session.CodeGone }

// Totals holds counters that are summed over all sessions of a use or an attachment.
type Totals struct {
	Sent, Received uint64
	Resumed, Gaps  int
	Lost           uint64
	Refusals       int `cbor:"Refusals,omitempty"` // commands that the Zigbee assist has refused
}

// Add adds the counters of another session.
func (t *Totals) Add(o Totals) {
	t.Sent += o.Sent
	t.Received += o.Received
	t.Resumed += o.Resumed
	t.Gaps += o.Gaps
	t.Lost += o.Lost
	t.Refusals += o.Refusals
}

// totalsOf converts a link's counters to Totals.
func totalsOf(s link.Stats) Totals {
	return Totals{Sent: s.Sent, Received: s.Received, Resumed: s.Resumed, Gaps: s.StaleGaps, Lost: s.Stale}
}

// counters holds the byte counts of a use's finished sessions, and the counts of all its gaps.
type counters struct {
	totals     Totals
	pendingGap session.Control // a gap that has not been reported to the owner yet; zero if there is none
	// mayHaveUnreportedLoss is true if the owner of the last session may have lost bytes for the device without
	// reporting it.
	mayHaveUnreportedLoss bool
}

// countGap counts a gap of at most n bytes. n is 0 if the size is unknown.
func (g *counters) countGap(n uint64) { g.totals.Add(Totals{Gaps: 1, Lost: n}) }

// countLoss counts n lost bytes for the device as a gap, and adds them to pendingGap. It does nothing if n is 0.
func (g *counters) countLoss(n uint64) {
	if n > 0 {
		g.countGap(n)
		g.pendingGap.Kind = session.KindGap
		g.pendingGap.Lost += n
	}
}

// extendLoss adds n bytes to the gap from the last call of countLoss.
func (g *counters) extendLoss(n uint64) {
	g.totals.Lost += n
	g.pendingGap.Lost += n
}

// sendGap reports pendingGap to the owner. It does not block. If l has no room, the next call tries again.
func (g *counters) sendGap(l *link.Consumer) {
	if g.pendingGap.Kind != 0 && l.OfferControl(g.pendingGap) {
		g.pendingGap = session.Control{}
	}
}
