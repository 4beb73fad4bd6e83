package waits

import (
	"cmp"
	"encoding/binary"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/registry"
)

const (
	// offsetSize is the size of the offset at the start of DATA and ACK frames.
	offsetSize = 8
	// maxBytesPerAck is the most bytes that the serial port may have to transmit between two
	// acknowledgements from the owner: the tty's buffer, plus one write by the owner.
	maxBytesPerAck = 2 * 4096
	// bitsPerByte includes start, parity and stop bits.
	bitsPerByte = 12
)

// stream wraps a session stream, and observes its frames. Tracker.mu guards its mutable fields.
type stream struct {
	net.Conn
	tracker *Tracker
	key     Key
	owner   identity.NodeID

	in, out          frameSplitter
	record           *record // nil before the OPEN, and after the stream has ended
	ended            bool
	open             session.Open
	acceptedAt       time.Time     // when the ACCEPT arrived; zero until then
	lastHeard        time.Time     // when the owner last sent something
	lastPong         time.Time     // when the last PONG arrived, after the owner's buffered bytes; zero until then
	awaitsOwner      bool          // the consumer has sent a frame since lastHeard
	slack            time.Duration // how much longer than session.PingAfter the stream may be idle
	hasAckedNewBytes bool          // an ACK has acknowledged new bytes
	isDone           bool          // the program has closed the port, and its last bytes are in flight
	isFlowConfirmed  bool          // bytes have been seen to flow in both directions
	// stuckSince is the start of a wait in which the consumer's bytes got stuck. It is zero if there
	// was no such wait, or once the owner has acknowledged DATA of this stream.
	stuckSince time.Time
	firstData  uint64 // offset after the first byte of DATA; 0 until DATA is sent

	sent, acked  uint64    // the offset after the consumer's last DATA, and the offset in the last ACK
	received     uint64    // offset after the owner's last DATA
	unackedSince time.Time // since when acked has been behind sent without advancing
	baud         int
	wantedLine   string    // the line settings that the consumer set last
	wrongLine    error     // a LineError, or nil if the device runs at the wanted speed
	wrongSince   time.Time // when wrongLine was set
}

// awayState records that the owner is holding a session whose device is away. The owner reports that
// only once, so the state must outlive the stream.
type awayState struct {
	session session.ID
	cause   error // nil if the device is present
}

// frameSplitter splits a byte stream into frames.
type frameSplitter struct{ rest []byte }

// each calls handle for each frame that p completes, or for the frames that it wraps. After an error, the
// rest of the stream cannot be decoded.
func (f *frameSplitter) each(p []byte, handle func(session.Frame)) error {
	if len(f.rest) > 0 {
		f.rest = append(f.rest, p...)
		p = f.rest
	}
	whole := len(p)
	for {
		frame, size, err := session.Decode(p)
		if size == 0 {
			if len(f.rest) == 0 || len(p) < whole {
				f.rest = append(f.rest[:0], p...)
			}
			return err
		}
		for each := range session.Unwrap(frame) {
			handle(each)
		}
		p = p[size:]
	}
}

// Write observes p before writing it, since the response may arrive before Write returns.
func (s *stream) Write(p []byte) (int, error) {
	s.observe(&s.out, p, s.fromConsumer)
	return s.Conn.Write(p)
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.observe(&s.in, p[:n], s.fromOwner)
	return n, err
}

// RoundTrip returns the round-trip time that the underlying mesh stream has measured, or 0 for a stream
// within this host.
func (s *stream) RoundTrip() time.Duration {
	if c, ok := s.Conn.(interface{ RoundTrip() time.Duration }); ok {
		return c.RoundTrip()
	}
	return 0
}

// Close closes the stream. That begins a wait, unless the consumer or the owner has already closed the
// session.
func (s *stream) Close() error {
	s.tracker.mu.Lock()
	switch {
	case !s.acceptedAt.IsZero():
		s.end(s.brokenSince(time.Now()), ErrBroken)
	case time.Since(s.lastHeard) < s.record.responseTimeout():
		s.end(s.lastHeard, errAbandoned)
	default:
		s.end(s.lastHeard, use.ErrNoAnswer)
	}
	s.tracker.mu.Unlock()
	return s.Conn.Close()
}

// brokenSince returns when the wait of a broken stream began. A silent stream is noticed within seconds.
// If it took much longer, this host was paused, so the wait is backdated by minSpan at most.
func (s *stream) brokenSince(now time.Time) time.Time {
	return now.Add(-min(now.Sub(s.lastFlow()), minSpan))
}

// checkSilence begins or continues a wait if the owner is not responding on a stream that is still open.
// On a congested link, a consumer keeps such a stream for longer than Limit.
func (s *stream) checkSilence(now time.Time) {
	if s.acceptedAt.IsZero() || !s.awaitsOwner || !s.isSilent(now) || s.isAway(s.record) {
		return
	}
	s.isFlowConfirmed = false
	s.tracker.waitLocked(s.record, s.brokenSince(now), ErrBroken)
}

func (s *stream) observe(direction *frameSplitter, p []byte, handle func(session.Frame)) {
	s.tracker.mu.Lock()
	defer s.tracker.mu.Unlock()
	if s.ended {
		return
	}
	if err := direction.each(p, handle); err != nil {
		s.end(time.Now(), err)
	}
}

// end stops observing the stream. If cause is not nil, it begins a wait.
func (s *stream) end(since time.Time, cause error) {
	r := s.record
	s.record = nil
	s.ended = true
	if r == nil {
		return
	}

	if !s.acceptedAt.IsZero() {
		s.tracker.noteClosedLocked(Device{s.owner, s.open.Device})
	}
	if s.tracker.noteDenialLocked(s.key, s.owner, cause) {
		r.since = time.Time{} // the denial replaces any wait
	} else if cause != nil {
		isLost := cause == ErrBroken && s.sent > s.acked
		if isLost && !s.stuckSince.IsZero() && time.Since(s.acceptedAt) < Limit {
			since = s.stuckSince // the wait only seemed to be over
		}
		s.tracker.waitLocked(r, since, cause)
		r.hasStuckBytes = r.hasStuckBytes || isLost
	} else if s.isAway(r) {
		r.lastFailure = time.Now()
	}

	delete(r.streams, s)
	if r.isOver(time.Now()) {
		delete(s.tracker.records, s.key)
	}
}

// begin adds the stream to its record, and ends the earlier streams of the same session. That is needed
// because a program keeps a silent stream open until the next stream gets a response.
func (s *stream) begin() {
	r := s.tracker.recordLocked(s.key)
	r.kind = s.open.Kind
	r.claim = s.open.Claim
	r.owner = s.owner
	s.record = r
	r.streams[s] = struct{}{}
	for other := range r.streams {
		if other != s && other.open.ID == s.open.ID {
			other.end(other.lastFlow(), ErrBroken)
		}
	}
}

// isAway reports whether the owner is holding the stream's session while the device is away.
func (s *stream) isAway(r *record) bool { return r.away.cause != nil && r.away.session == s.open.ID }

func (s *stream) fromConsumer(f session.Frame) {
	if f.Type == session.TypeOpen && s.record == nil && !s.ended {
		s.open, _ = session.ParseOpen(f.Payload) // the owner refuses an invalid OPEN
		s.begin()
	}
	if s.record == nil {
		return
	}

	s.awaitsOwner = true
	s.record.thinOut.update(f)
	switch f.Type {
	case session.TypePing:
		s.checkSilence(time.Now())
	case session.TypeData:
		if s.sent <= s.acked {
			s.unackedSince = time.Now()
		}
		s.firstData = cmp.Or(s.firstData, binary.BigEndian.Uint64(f.Payload)+1)
		s.sent = binary.BigEndian.Uint64(f.Payload) + uint64(len(f.Payload)-offsetSize)
	case session.TypeControl:
		if _, c, err := session.ParseControl(f.Payload); err == nil && c.Kind == session.KindLine {
			s.wantedLine = c.Line
			s.wrongLine = nil
			s.baud = baudOf(c.Line)
		} else if err == nil && c.Kind == session.KindDone {
			s.isDone = true
		}
	case session.TypeClose:
		switch now := time.Now(); {
		case s.isStuck(now, session.UnackedDeadAfter):
			s.end(s.unackedSince, ErrStuck)
		case !s.isAway(s.record) && s.seemsBroken(now):
			s.end(s.lastFlow(), ErrBroken)
		default:
			s.end(time.Time{}, nil)
		}
	}
}

// seemsBroken reports whether the consumer's bytes have not reached the owner, or the owner has been
// silent for too long.
func (s *stream) seemsBroken(now time.Time) bool {
	if s.sent > s.acked && !s.haveArrived() {
		return true
	}
	return now.Sub(s.lastHeard) > session.DeadAfter/2+s.slack+s.RoundTrip()
}

func (s *stream) fromOwner(f session.Frame) {
	if s.record == nil {
		return
	}

	s.lastHeard = time.Now()
	s.awaitsOwner = false
	s.record.thinIn.update(f)
	switch f.Type {
	case session.TypeAccept:
		if accept, err := session.ParseAccept(f.Payload); err == nil {
			s.handleAccept(accept)
		}
	case session.TypeData:
		s.received = binary.BigEndian.Uint64(f.Payload) + uint64(len(f.Payload)-offsetSize)
	case session.TypePong:
		s.lastPong = s.lastHeard
	case session.TypeAck:
		if offset := binary.BigEndian.Uint64(f.Payload); offset > s.acked {
			s.acked = offset
			s.hasAckedNewBytes = true
			s.unackedSince = s.lastHeard
		}
		if s.firstData > 0 && s.acked >= s.firstData {
			s.stuckSince = time.Time{}
		}
	case session.TypeControl:
		if _, c, err := session.ParseControl(f.Payload); err == nil {
			s.handleControl(c)
		}
	case session.TypeClose:
		if closed, err := session.ParseClose(f.Payload); err != nil {
			s.end(s.lastHeard, err)
		} else {
			s.end(s.lastHeard, closed)
		}
		return
	}

	s.confirmFlow()
}

// confirmFlow ends the wait the first time that the stream shows that bytes flow.
func (s *stream) confirmFlow() {
	if !s.isFlowConfirmed && s.flows() {
		s.isFlowConfirmed = true
		s.record.since = time.Time{}
	}
}

// flows reports whether the stream has shown that bytes get through in both directions. On a slow path,
// the PONG may be delayed behind many bytes. So a stream also counts if the owner was still sending
// after session.DeadAfter, because a silent stream would have ended by then.
func (s *stream) flows() bool {
	if s.acceptedAt.IsZero() || s.isAway(s.record) {
		return false
	}
	hasLasted := s.lastHeard.Sub(s.acceptedAt) > session.DeadAfter
	if r := s.record; !r.since.IsZero() && r.cause == ErrStuck && !hasLasted {
		return s.hasAckedNewBytes // the program may not have written yet
	}
	if !s.stuckSince.IsZero() && (s.sent > s.acked || time.Since(s.acceptedAt) < session.PingAfter) {
		return false // the stuck bytes may have been dropped as stale, and the next ones may get stuck too
	}
	ownerBytesArrive := !s.lastPong.IsZero() || hasLasted
	consumerBytesArrive := s.hasAckedNewBytes || s.sent <= s.acked
	return ownerBytesArrive && consumerBytesArrive
}

func (s *stream) handleAccept(a session.Accept) {
	delete(s.tracker.denials, s.key)
	s.acceptedAt = s.lastHeard
	if !a.TakesEarly { // otherwise the DATA in the EARLY frames counts
		s.sent = a.Next
		s.firstData = 0
		s.wantedLine = s.open.Line
	}
	s.acked = a.Next
	s.baud = baudOf(a.Line)
	if a.Resumed {
		s.received = s.open.Next
	}
	s.slack = max(0, session.AgreedPing(a.PingMillis, session.MeteredPing)-session.PingAfter)

	if r := s.record; r.hasStuckBytes && !r.dismissed {
		s.stuckSince = r.since
	}
	if r := s.record; s.isAway(r) && a.Resumed {
		s.tracker.waitLocked(r, s.lastHeard, r.away.cause)
	} else if s.isAway(r) {
		r.away.cause = nil
	}

	hasEarlyLine := a.TakesEarly && s.wantedLine != "" // the owner has yet to apply it
	s.wantedLine = cmp.Or(s.wantedLine, s.open.Line)
	if !s.open.ReadOnly && !hasEarlyLine {
		s.compareLine(a.Line)
	}
}

func (s *stream) handleControl(c session.Control) {
	switch {
	case c.Kind == session.KindPort && c.Bits == session.PortAway:
		cause := &use.AwayError{Device: s.open.Device, Text: cmp.Or(c.Text, registry.DetailUnplugged)}
		s.isFlowConfirmed = false
		s.record.away = awayState{s.open.ID, cause}
		s.tracker.waitLocked(s.record, s.lastHeard, cause)
	case c.Kind == session.KindPort:
		s.record.away.cause = nil
		s.unackedSince = s.lastHeard
	case c.Kind == session.KindFailed && c.Line != "":
		s.baud = baudOf(c.Line)
		s.compareLine(c.Line)
	}
}

// compareLine records whether the device runs at the speed that the consumer has set. It tolerates a
// small difference, because a driver may round the rate.
func (s *stream) compareLine(inForce string) {
	wanted, has := line.Settings{Baud: uint32(baudOf(s.wantedLine))}, line.Settings{Baud: uint32(baudOf(inForce))}
	s.wrongLine = nil
	if !wanted.IsZero() && !has.IsZero() && !has.Near(wanted) {
		s.wrongLine = &LineError{Wanted: s.wantedLine, InForce: inForce}
		s.wrongSince = s.lastHeard
	}
}

// isServed reports whether the owner is responding and has the device.
func (s *stream) isServed(now time.Time) bool { return !s.isSilent(now) && !s.isAway(s.record) }

// isSilent reports whether the owner has sent nothing for longer than a working stream can be idle.
func (s *stream) isSilent(now time.Time) bool {
	return now.Sub(s.lastHeard) > session.DeadAfter+s.slack+s.RoundTrip()
}

// isStuck reports whether the device has accepted no bytes for the given timeout. The timeout is
// extended at low baud rates.
func (s *stream) isStuck(now time.Time, timeout time.Duration) bool {
	if s.baud > 0 {
		timeout = max(timeout, maxBytesPerAck*bitsPerByte*time.Second/time.Duration(s.baud))
	}
	return s.isServed(now) && s.sent > s.acked && s.haveArrived() && now.Sub(s.unackedSince) >= timeout
}

// haveArrived reports whether the unacknowledged bytes have reached the owner. They have if the owner
// has responded to a later PING, or has kept the stream open for longer than it would keep a silent
// one.
func (s *stream) haveArrived() bool {
	return s.lastPong.Sub(s.unackedSince) >= session.UnackedPingAfter+s.RoundTrip() ||
		s.lastHeard.Sub(s.unackedSince) > session.DeadAfter+session.PingAfter+s.slack
}

// lastFlow returns when bytes last got through in both directions. On an idle stream, silence counts as
// an outage only from the time when a PING or data was due.
func (s *stream) lastFlow() time.Time {
	if s.sent > s.acked && s.unackedSince.Before(s.lastHeard) && !s.haveArrived() {
		return s.unackedSince
	}
	due := time.Now()
	if s.sent > s.acked {
		due = s.unackedSince
	}
	return s.lastHeard.Add(min(max(due.Sub(s.lastHeard), 0), s.slack))
}

// fault returns a problem that has lasted for Limit although the owner is responding, and when it
// began. cause is nil if there is none.
func (s *stream) fault(now time.Time) (since time.Time, cause error) {
	switch {
	case s.isStuck(now, Limit) && s.isDone:
		return s.unackedSince, ErrTailStuck
	case s.isStuck(now, Limit):
		return s.unackedSince, ErrStuck
	case s.wrongLine != nil && s.isServed(now) && now.Sub(s.wrongSince) >= Limit:
		return s.wrongSince, s.wrongLine
	}
	return time.Time{}, nil
}

// baudOf returns the baud rate in a text of line settings, or 0 if it has none.
func baudOf(settings string) int {
	parsed, _ := line.Parse(settings)
	return int(parsed.Baud)
}
