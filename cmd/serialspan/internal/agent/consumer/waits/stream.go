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
	// offsetSize is the size of the offset with which DATA and ACK begin.
	offsetSize = 8
	// maxBytesPerAck is how many bytes a device may have to send until its owner acknowledges more:
	// the buffer of the tty, and one write of the owner.
	maxBytesPerAck = 2 * 4096
	// bitsPerByte includes start, parity and stop bits.
	bitsPerByte = 12
)

// stream is a session stream whose frames are observed. Tracker.mu guards what changes.
type stream struct {
	net.Conn
	tracker *Tracker
	key     Key
	owner   identity.NodeID

	in, out          frameSplitter
	record           *record // nil: before OPEN, and after the end
	ended            bool
	open             session.Open
	acceptedAt       time.Time     // zero: not yet
	lastHeard        time.Time     // when the owner last sent something
	lastPong         time.Time     // of the last PONG, which follows the owner's kept bytes; zero: none yet
	slack            time.Duration // how much longer than session.PingAfter the stream may rest
	hasAckedNewBytes bool          // an ACK has covered new bytes
	isDone           bool          // the program has closed, and its last bytes are under way
	isFlowConfirmed  bool          // bytes flow in both directions
	// stuckSince is the begin of a wait in which bytes got stuck, until the owner acknowledges DATA of
	// this stream. Zero: there was none.
	stuckSince time.Time
	firstData  uint64 // offset after the first byte of DATA; 0: none yet

	sent, acked  uint64    // offsets after the last DATA, and of the last ACK
	received     uint64    // offset after the owner's last DATA
	unackedSince time.Time // since when acked stands still behind sent
	baud         int
	wantedLine   string    // line settings that the consumer set last
	wrongLine    error     // nil: the device has them
	wrongSince   time.Time // of wrongLine
}

// awayState says that the owner holds a session whose device is away. The owner reports that only
// once, so it has to outlast the stream.
type awayState struct {
	session session.ID
	cause   error // nil: the device is there
}

// frameSplitter cuts a byte stream into frames.
type frameSplitter struct{ rest []byte }

// each calls take for the frames that p completes. After an error the stream is useless.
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
		handle(frame)
		p = p[size:]
	}
}

// Write observes p before it writes it, since the answer may come before Write returns.
func (s *stream) Write(p []byte) (int, error) {
	s.observe(&s.out, p, s.fromConsumer)
	return s.Conn.Write(p)
}

func (s *stream) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	s.observe(&s.in, p[:n], s.fromOwner)
	return n, err
}

// RoundTrip passes on what a stream of the mesh has measured.
func (s *stream) RoundTrip() time.Duration {
	if c, ok := s.Conn.(interface{ RoundTrip() time.Duration }); ok {
		return c.RoundTrip()
	}
	return 0
}

// Close begins a wait, unless one of the two ends has closed the session.
func (s *stream) Close() error {
	s.tracker.mu.Lock()
	switch {
	case !s.acceptedAt.IsZero():
		// A consumer gives up a silent stream within seconds. If it took far longer, this host has stood still.
		s.end(time.Now().Add(-min(time.Since(s.lastFlow()), minSpan)), ErrBroken)
	case time.Since(s.lastHeard) < s.record.responseTimeout():
		s.end(s.lastHeard, errAbandoned)
	default:
		s.end(s.lastHeard, use.ErrNoAnswer)
	}
	s.tracker.mu.Unlock()
	return s.Conn.Close()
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

// end ends the observation. A cause begins a wait.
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

// begin adds the stream to its record. A program keeps a silent stream open until the next one is
// answered, so begin ends earlier streams of the session.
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

// isAway reports whether the owner holds the stream's session without its device.
func (s *stream) isAway(r *record) bool { return r.away.cause != nil && r.away.session == s.open.ID }

func (s *stream) fromConsumer(f session.Frame) {
	if f.Type == session.TypeOpen && s.record == nil && !s.ended {
		s.open, _ = session.ParseOpen(f.Payload) // the owner refuses a wrong one
		s.begin()
	}
	if s.record == nil {
		return
	}
	s.record.thinOut.update(f)
	switch f.Type {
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

// confirmFlow ends the wait when the stream has first shown that bytes flow.
func (s *stream) confirmFlow() {
	if !s.isFlowConfirmed && s.flows() {
		s.isFlowConfirmed = true
		s.record.since = time.Time{}
	}
}

// flows reports whether the stream has shown that bytes get through in both directions. On a slow
// path the PONG may be late behind many bytes; but a silent stream would have ended by then.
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
	s.sent = a.Next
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
	s.wantedLine = s.open.Line
	if !s.open.ReadOnly {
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

// compareLine notes whether the device runs at the speed that the consumer set. An owner of 0.2.0
// reports the rate that its driver has rounded.
func (s *stream) compareLine(inForce string) {
	wanted, has := line.Settings{Baud: uint32(baudOf(s.wantedLine))}, line.Settings{Baud: uint32(baudOf(inForce))}
	s.wrongLine = nil
	if !wanted.IsZero() && !has.IsZero() && !has.Near(wanted) {
		s.wrongLine = &LineError{Wanted: s.wantedLine, InForce: inForce}
		s.wrongSince = s.lastHeard
	}
}

// isServed reports whether the owner answers and has the device.
func (s *stream) isServed(now time.Time) bool {
	return now.Sub(s.lastHeard) <= session.DeadAfter+s.slack+s.RoundTrip() && !s.isAway(s.record)
}

// isStuck reports whether the device has taken no bytes for some time. A slow line gets longer.
func (s *stream) isStuck(now time.Time, timeout time.Duration) bool {
	if s.baud > 0 {
		timeout = max(timeout, maxBytesPerAck*bitsPerByte*time.Second/time.Duration(s.baud))
	}
	return s.isServed(now) && s.sent > s.acked && s.haveArrived() && now.Sub(s.unackedSince) >= timeout
}

// haveArrived reports whether the unacknowledged bytes have reached the owner: it has answered a
// later PING, or has kept the stream for longer than it keeps a silent one.
func (s *stream) haveArrived() bool {
	return s.lastPong.Sub(s.unackedSince) >= session.UnackedPingAfter+s.RoundTrip() || s.lastHeard.Sub(s.unackedSince) > session.DeadAfter+session.PingAfter+s.slack
}

// lastFlow returns when bytes last got through in both directions. Silence at rest is no outage
// until a PING or bytes are due.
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

// fault returns what has been wrong for Limit on a stream whose owner answers, and since when.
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

// baudOf returns the speed of line settings, 0 if they have none.
func baudOf(settings string) int {
	parsed, _ := line.Parse(settings)
	return int(parsed.Baud)
}
