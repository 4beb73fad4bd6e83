package use

import (
	"fmt"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/link"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/mesh/identity"
)

// State is that of an attachment, or of a use without an attachment.
type State uint8

// The states of an attachment.
const (
	// Ready: no application has it open.
	Ready State = iota
	// Connected: bytes flow.
	Connected
	// Holding: the path to the device broke; the application does not notice yet.
	Holding
	// Kicked: another consumer took the device; this one waits.
	Kicked
	// Failed: the symbolic link or the listener cannot be made.
	Failed
	// Waiting: an application has it open, but there is no session yet.
	Waiting
)

// String returns the state's word in the control API.
func (s State) String() string {
	return [...]string{"ready", "connected", "holding", "kicked", "failed", "waiting"}[s]
}

// Status is that of an attachment, or of a use without one. ID, Where and Age are only set for
// an attachment.
type Status struct {
	ID     string
	Device string // as asked for
	Kind   string // "pty", "tcp", "rfc2217"
	Where  string // link path or the address listened on
	State  State
	Age    time.Duration // since the first Status in this state
	// Err is why bytes do not flow; nil: no failure.
	Err   error
	Owner identity.NodeID // of the present session; zero: none
	// Session is the present one; zero: none.
	Session        session.ID
	Sent, Received uint64 // bytes to and from the device, over all sessions
	Resumed, Gaps  int
	Lost           uint64 // bytes in the gaps, at most
	// RoundTrip is that between this node and the device's owner; 0: not measured yet.
	RoundTrip time.Duration
	Line      line.Settings // in force; zero: not known
	Users     string        // other users of the device; empty: none
	Assist    AssistState
	// AssistReason says why a Zigbee assist is off or refused. Refusals is how many commands it has refused.
	AssistReason string
	Refusals     int
	// Clients is how many are connected to an attachment with busy "share". ClientsDropped is how
	// many it has closed because they fell behind.
	Clients, ClientsDropped int
	Modbus                  ModbusCounts // of an attachment
	// IsStarting says that the attachment has not tried to make its link or its listener yet.
	IsStarting bool
	// SuggestedHangup is a value that may suit the application better, and HangupOutage if there is no sign of one.
	// HangupNever: it was hung up after the hold time. HangupReplug: the device has sent nothing since a replug.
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
	Has, Connected bool  // it has a session; it has a stream
	Over           bool  // the use has ended
	Failure        error // why there is no stream, or the device is away
	RoundTrip      time.Duration
	Users          string
	Line           line.Settings
	// IsInLongWait says that the hold time has expired with HangupNever, and that no session has begun since.
	IsInLongWait bool
}

// View returns the present state of the use.
func (u *Use) View() View {
	u.mu.Lock()
	defer u.mu.Unlock()
	v := View{Totals: u.counters.totals, Has: u.hasSession, Over: u.isOver, Failure: u.failure, Users: u.users, Line: u.uart.Status().Line}
	var stats link.Stats
	stats, v.Connected = u.link.View()
	if u.countsBytesLocked() {
		v.Add(totalsOf(stats))
	}
	v.RoundTrip = stats.RoundTrip
	v.IsInLongWait = u.longWait.isActive
	if away := u.uart.Away(); v.Failure == nil && away != "" {
		v.Failure = &AwayError{Device: u.Device, Text: away}
	}
	return v
}

// Status returns the use's status for people.
func (u *Use) Status() Status {
	view := u.View()
	s := Status{
		Device: u.Device, Kind: u.Kind, Err: view.Failure, RoundTrip: view.RoundTrip, Users: view.Users, Line: view.Line,
		Sent: view.Sent, Received: view.Received, Resumed: view.Resumed, Gaps: view.Gaps, Lost: view.Lost,
		Refusals: view.Refusals,
	}
	if u.assist != nil {
		s.Assist, s.AssistReason = u.assist.status()
	}
	switch {
	case view.Connected && view.Failure == nil:
		s.State = Connected
	case u.right.IsKicked():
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

// AwayError says that the device is unplugged or failed, and that its owner still keeps the
// session, for the hold time. It unwraps to session.CodeGone.
type AwayError struct{ Device, Text string }

// Error names the device and the owner's reason.
func (e *AwayError) Error() string {
	return fmt.Sprintf("device %q is unavailable, its session is kept: %s", e.Device, e.Text)
}

// Unwrap returns session.CodeGone.
func (e *AwayError) Unwrap() error { return session.CodeGone }

// Totals count over all sessions of a use or an attachment.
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

// totalsOf returns a link's counters as totals of a consumer.
func totalsOf(s link.Stats) Totals {
	return Totals{Sent: s.Sent, Received: s.Received, Resumed: s.Resumed, Gaps: s.StaleGaps, Lost: s.Stale}
}

// counters counts the bytes of a use's ended sessions, and all its gaps.
type counters struct {
	totals     Totals
	pendingGap session.Control // bytes lost before the present link, not yet reported to the owner; zero: none
	// mayHaveUnreportedLoss: the owner of the last session may have lost bytes for the device without telling of them.
	mayHaveUnreportedLoss bool
}

// countGap counts a gap of at most n bytes; 0: its size is not known.
func (g *counters) countGap(n uint64) { g.totals.Add(Totals{Gaps: 1, Lost: n}) }

// countLoss counts n bytes for the device that were lost when their session ended. It does nothing if n is 0.
func (g *counters) countLoss(n uint64) {
	if n > 0 {
		g.countGap(n)
		g.pendingGap.Kind = session.KindGap
		g.pendingGap.Lost += n
	}
}

// extendLoss adds n bytes to the gap of the last call of lose.
func (g *counters) extendLoss(n uint64) {
	g.totals.Lost += n
	g.pendingGap.Lost += n
}

// sendGap tells the owner about the bytes that were lost before the new link l. Nothing else was sent on l, so the
// control fits.
func (g *counters) sendGap(l *link.Link) {
	if g.pendingGap.Kind != 0 {
		_ = l.Control(g.pendingGap)
		g.pendingGap = session.Control{}
	}
}
