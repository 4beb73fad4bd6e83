package link

import (
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// pacePollInterval is how often a busy link asks its stream about the line.
	pacePollInterval = 20 * time.Millisecond
	// A round trip below nearTrip is that of a LAN on which nothing queues.
	lanRoundTrip = 10 * time.Millisecond
	// After a write to the stream has taken slowWrite, Send does not wait for the stream for slowFor.
	// The bytes then wait in the window, where their age and their rate are known.
	slowWrite, slowFor = 500 * time.Millisecond, 10 * time.Second
)

// pacedConn is a stream that knows its line, as those of the mesh do. A program's stream to its agent
// does not; PACE frames tell the session there.
type pacedConn interface {
	Gap() time.Duration
	IsMetered() bool
}

// pacing is what a Link knows of the line; Link.mu guards it.
type pacing struct {
	conn      pacedConn // nil: the stream knows nothing
	metered   bool
	extends   bool // see SetExtending
	nextPoll  time.Duration
	isGapDue  bool          // askPace has put askGap off
	roundTrip time.Duration // 0: the stream does not know it
	slowUntil time.Duration
	onStale   func(n uint64)
}

// OnStale sets a function that is called when n bytes were dropped, because they became too old
// behind a full line.
func (l *Link) OnStale(f func(n uint64)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pacing.onStale = f
}

// SetPatient is session.End.SetPatient.
func (l *Link) SetPatient() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetPatient()
}

// SetExtending keeps a silent stream while its line is full and the peer is still heard. It is for sessions whose
// commands have no deadline.
func (l *Link) SetExtending() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.pacing.extends = true
}

// isSilent reports whether the stream must be given up. mu is held.
func (l *Link) isSilent(now time.Duration) bool {
	if l.end.Check(now) == nil {
		return false
	}
	conn, ok := l.conn.(interface {
		IsCongested(within time.Duration) bool
	})
	if ok && l.pacing.extends && conn.IsCongested(session.UnackedDeadAfter+l.pacing.roundTrip) {
		l.end.Extend(now)
	}
	return l.end.Check(now) != nil
}

// SetStamping is session.End.SetStamping.
func (l *Link) SetStamping() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.end.SetStamping()
}

// beginPacing is called with each new stream. mu is held.
func (l *Link) beginPacing(conn net.Conn) {
	p := &l.pacing
	p.conn, _ = conn.(pacedConn)
	p.metered = p.conn != nil && p.conn.IsMetered()
	p.nextPoll = 0
	l.end.SetPace(session.Pace{})
	l.pollPace(l.now())
	l.pollGap()
}

// pollPace asks the stream what it knows of its line, at most once in paceEvery. mu is held.
func (l *Link) pollPace(now time.Duration) {
	p := &l.pacing
	if now < p.nextPoll {
		return
	}
	p.nextPoll = now + pacePollInterval
	p.roundTrip = RoundTripOf(l.conn)
	p.isGapDue = p.conn != nil
	// On a LAN, asking for the gap would add 2 % to a request after a pause. There the timer asks,
	// and askBeforeWrite does for a stream.
	if p.roundTrip == 0 || p.roundTrip >= lanRoundTrip || l.end.IsLineFull() {
		l.pollGap()
	}
}

// pollGap gives the session the gap of its stream, if that is due. mu is held.
func (l *Link) pollGap() {
	if p := &l.pacing; p.isGapDue {
		p.isGapDue = false
		l.end.SetPace(session.Pace{Gap: p.conn.Gap(), Metered: p.metered})
	}
}

// pollGapBeforeWrite makes up for an askGap that was put off, if earlier bytes are unacknowledged: they may be filling the line. mu is held.
func (l *Link) pollGapBeforeWrite() {
	if l.conn != nil && l.end.Unacknowledged() > 0 {
		l.pollGap()
	}
}

// isSlow reports whether a write to the stream may take long. mu is held.
func (l *Link) isSlow(now time.Duration) bool { return l.end.IsLineFull() || now < l.pacing.slowUntil }

// output puts the frames that are due into buf. It returns a function that reports the bytes that were
// too old, nil if there are none. turn and mu are held.
func (l *Link) output(now time.Duration) (report func()) {
	l.pollPace(now)
	before := l.end.Dropped()
	l.buf = l.end.Output(now, l.buf[:0])
	stale := l.end.Dropped() - before
	if stale == 0 {
		return nil
	}
	l.stats.Stale += stale
	l.stats.StaleGaps++
	onStale := l.pacing.onStale
	return func() {
		l.log.Debug("bytes for the other side were dropped: too old behind a full line", "session", l.ID, "lost", stale)
		if onStale != nil {
			onStale(stale)
		}
	}
}

// lastFrames returns frames with bytes that Send has accepted and that still wait, so that they leave
// before CLOSE. On a free line there are none: Send has written them. mu is held.
func (l *Link) lastFrames() []byte {
	now := l.now()
	if !l.end.StopGathering() && !l.isSlow(now) {
		return nil
	}
	return l.end.Output(now, nil)
}
