package ash

import (
	"bytes"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/session"
)

const (
	// If the host sends bytes without a flag and is then silent for strayAfter, the bytes do not count
	// as a frame. partialFrameAfter applies instead if they begin like the host's next frame, or like a
	// retransmission of its last frame, because a TCP client may be slow.
	strayAfter        = 100 * time.Millisecond
	partialFrameAfter = 3 * time.Second
	// notReadyTime is how long HostSide holds callbacks back after the host has signalled "not ready". A
	// stick does the same.
	notReadyTime = time.Second
	// endingTimeout is how long HostSide waits for the host's next acknowledgement while a run is ending.
	endingTimeout = time.Second
	// bootTime is how long a stick may still send frames after it has agreed to start its bootloader.
	bootTime = 2 * time.Second

	// maxBacklog limits the bytes that are queued for a host that acknowledges nothing. Each frame
	// counts with an overhead of frameCost. The limit is larger than the data that an outage can leave
	// in a session's window.
	maxBacklog = 1 << 20
	frameCost  = 32
	// maxPending limits the plain bytes that wait for the end of a run, and the bytes that wait for a
	// host that is not reading.
	maxPending = 16 << 10
)

// mode says how HostSide handles bytes from the host.
type mode uint8

const (
	modeOff    mode = iota // the bytes pass unchanged
	modeOn                 // HostSide is the host's ASH peer
	modeEnding             // like modeOn, but commands are dropped; lasts until the host has all frames
	modeFailed             // like a failed stick, HostSide responds with ERROR to each numbered frame
)

// HostSide is the state machine on the host's side of the network. Call Flush after each call of another
// method. The zero value is off. It is not safe for concurrent use.
type HostSide struct {
	// IsConnected is true while the session has a stream and the owner has the stick.
	IsConnected bool

	s               nearState
	clock           ownerClock
	outbox          outbox
	refusals        int
	reset           bool // see TakeCounts
	resetAfterError bool // the host has responded to ERROR with RST, and the stick has sent nothing since
	// A command that arrives before unreadUntil may have been written as early as unreadSince, while
	// the agent was restarting.
	unreadSince, unreadUntil time.Duration
}

// nearState is the part of HostSide that is saved for the next process.
type nearState struct {
	Mode mode
	// Parted is true if host and stick may have different frame numbers. From PartedAt on, a numbered
	// frame from the stick then makes HostSide send ERROR to the host.
	Parted   bool
	PartedAt time.Duration
	// In modeEnding, Lost means that the host will receive ERROR after the last frame. In modeFailed,
	// it means that the host has received ERROR.
	Lost bool

	Framed     bool // the owner's DATA consists of records
	Run, Count uint64

	End           end
	Backlog       [][]byte // frames for the host that do not fit into its window yet
	NotReadyUntil time.Duration
	Tail          []byte        // plain bytes that the host receives after the last frame of the run
	EndBy         time.Duration // when modeEnding ends at the latest

	FromHost, FromOwner splitter
	Heard               time.Duration // when the host last sent bytes
	ToHost              []byte

	Commands commands

	backlogSize int
}

// IsOn reports whether a run is active.
func (h *HostSide) IsOn() bool { return h.s.Mode == modeOn }

// IsAdopting reports whether a run is active that the owner's current session has not adopted yet.
func (h *HostSide) IsAdopting() bool { return h.s.Mode == modeOn && !h.s.Framed }

// ReportsLostStick reports whether HostSide makes the host aware that its stick has lost power. During a
// run it does, because the owner ends the run with KindZigbeeLost. Outside a run, the host must have
// received an ERROR after the stick's last bytes.
func (h *HostSide) ReportsLostStick() bool {
	return h.s.Mode == modeOn || h.s.Lost || h.resetAfterError
}

// AssumeUnknownRun tells HostSide that the host may be in a run whose state is unknown. After a crash, call it before
// any other method.
func (h *HostSide) AssumeUnknownRun() {
	h.s.Mode = modeFailed
	h.s.Parted = true
}

// Accepted must be called for each ACCEPT from the owner.
func (h *HostSide) Accepted(now time.Duration, a session.Accept) {
	s := &h.s
	if !a.Resumed {
		h.SessionEnds()
	}
	h.clock = ownerClock{}
	h.clock.note(now, a.ClockMillis)
	switch {
	case a.Resumed:
	case s.Mode == modeOn && !a.Zigbee:
		h.fail(now)
	case s.Mode == modeOn:
		h.outbox.addControl(session.Control{Kind: session.KindZigbeeAdopt, Number: s.Run, Bits: s.Count})
	case s.Mode == modeFailed && !s.Lost && a.Zigbee:
		h.outbox.addControl(session.Control{Kind: session.KindZigbeeAdopt})
	}
}

// SessionEnds must be called when the session ends, and the owner's StickSide with it.
func (h *HostSide) SessionEnds() {
	h.s.Framed = false
	h.s.FromOwner = splitter{}
	h.clock = ownerClock{}
	h.outbox = slices.DeleteFunc(h.outbox, func(m message) bool { return m.control.Kind != 0 })
}

// FromHost handles bytes from the host. It returns true if they pass unchanged; the caller must then
// send p itself.
func (h *HostSide) FromHost(now time.Duration, p []byte) (passes bool) {
	s := &h.s
	passes = s.Mode == modeOff && len(h.outbox) == 0
	s.Heard = now

	for len(p) > 0 && s.Mode != modeOff {
		if bytes.IndexByte(p, flag) < 0 && len(s.FromHost.Held)+len(p) > maxHeld {
			h.leaveRun(s.FromHost.drain())
			break
		}

		var raw []byte
		raw, p = s.FromHost.cut(p)
		switch f, ok := parse(raw); {
		case ok && f.isNumbered() && s.Mode == modeFailed:
			h.sendError()
		case ok && f.isNumbered():
			h.handleNumbered(now, f)
		case len(content(raw)) > 0:
			isReset := ok && f.control == controlRST
			h.resetAfterError = s.Lost && isReset
			h.leaveRun(raw)
			s.Parted = !isReset
		}
	}

	if !passes {
		h.outbox.addPlain(p)
	}

	// A RST resynchronises the frame numbers. Frames that the stick sent just before it do no harm.
	for len(p) > 0 && s.Parted {
		var raw []byte
		raw, p = s.FromHost.cut(p)
		if f, ok := parse(raw); ok && f.control == controlRST {
			s.Parted = false
		}
	}
	return passes
}

func (h *HostSide) handleNumbered(now time.Duration, f frame) {
	s := &h.s
	inFlight := len(s.End.Flight)
	if len(s.ToHost) > maxPending || !s.End.handleAck(now, &s.ToHost, f) {
		return
	}
	if len(s.End.Flight) < inFlight {
		s.EndBy = now + endingTimeout
	}

	if f.isData() {
		if s.End.handleData(&s.ToHost, f) && s.Mode == modeOn {
			h.handleCommand(now, f.data)
		}
		return
	}

	s.NotReadyUntil = 0
	if f.control&bitNotReady != 0 {
		s.NotReadyUntil = now + notReadyTime
	}
	if f.control >= controlNAK {
		s.End.repeat(now, &s.ToHost)
	}
}

// FromOwner handles DATA from the owner.
func (h *HostSide) FromOwner(now time.Duration, p []byte) {
	s := &h.s
	h.resetAfterError = h.resetAfterError && len(p) == 0
	switch {
	case s.Framed:
		for len(p) > 0 && s.Mode == modeOn {
			var raw []byte
			raw, p = s.FromOwner.cut(p)
			if raw != nil {
				h.handleRecord(now, raw)
			}
		}
	case s.Mode == modeOn: // the run is not adopted yet, and the stick will retransmit these bytes
	case s.Mode == modeEnding:
		s.Tail = append(s.Tail, p...)
		if len(s.Tail) > maxPending {
			h.finishEnding(now)
		}
	default:
		h.passPlain(now, p)
	}
}

func (h *HostSide) handleRecord(now time.Duration, raw []byte) {
	s := &h.s
	r, clockMillis, ok := parseRecord(raw)
	if !ok || r.Count != s.Count || s.backlogSize > maxBacklog { // a purge can drop records
		h.fail(now)
		return
	}
	s.Count++
	if r.Command != 0 {
		h.clock.note(now, clockMillis)
	}
	if r.Command == 0 || s.Commands.acceptResponse(r.Command) {
		h.queue(r.Frame)
	}
}

// queue adds an EZSP frame to the host's backlog.
func (h *HostSide) queue(p []byte) {
	h.s.Backlog = append(h.s.Backlog, p)
	h.s.backlogSize += len(p) + frameCost
}

// Control handles a control from the owner. Call Control and FromOwner in the order of the stream.
func (h *HostSide) Control(now time.Duration, c session.Control) {
	s := &h.s
	switch c.Kind {
	case session.KindZigbeeOn:
		s.Lost = false
		h.finish()
		s.ToHost = append(append(s.ToHost, s.Tail...), flag)
		*s = nearState{Mode: modeOn, Framed: true, Run: c.Number, ToHost: s.ToHost, Commands: s.Commands}
	case session.KindZigbeeAdopted:
		s.Framed = true
		s.FromOwner = splitter{}
		s.Commands.noteAdopted(c.Number)
	case session.KindZigbeeOff, session.KindZigbeeLost:
		s.Framed = false
		s.FromOwner = splitter{}
		isLost := c.Kind == session.KindZigbeeLost
		if s.Mode == modeOn {
			h.beginEnding(now, isLost)
		} else if isLost && s.Mode == modeFailed && !s.Lost {
			h.sendError()
		}
		if c.Bits&session.ZigbeeBootloader != 0 {
			s.PartedAt = now + bootTime
		}
	case session.KindZigbeeDropped:
	default:
		return
	}

	h.clock.note(now, c.ClockMillis)
	if c.Kind == session.KindZigbeeDropped {
		h.handleDropped(now, c.Number)
	}
}

// Flush handles expired timers, and sends as many queued messages as l has room for.
func (h *HostSide) Flush(now time.Duration, l Link) {
	s := &h.s
	if s.Mode == modeOn {
		h.serveCommand(now)
	}

	if now >= s.End.wake() {
		pending := len(s.ToHost)
		s.End.repeat(now, &s.ToHost)
		if pending > 0 {
			s.ToHost = s.ToHost[:pending] // no retransmission while the host has not read the earlier bytes
		}
	}
	h.fillWindow(now)

	if s.Mode == modeEnding && (now >= s.EndBy || len(s.Backlog)+len(s.End.Flight) == 0) {
		h.finishEnding(now)
	}
	if now >= h.strayAt() {
		h.leaveRun(s.FromHost.drain())
	}
	if s.Mode == modeOff {
		h.passTail(now)
	}

	h.outbox.flush(func(m *message) bool { return m.offer(l) })
}

// fillWindow sends as many frames of the backlog as the host's window has room for. Sending the whole
// backlog would overrun the host.
func (h *HostSide) fillWindow(now time.Duration) {
	s := &h.s
	for len(s.Backlog) > 0 && len(s.End.Flight) < maxWindow {
		next := 0
		if now < s.NotReadyUntil {
			next = slices.IndexFunc(s.Backlog, func(p []byte) bool { return !isCallback(p) })
		}
		if next < 0 {
			return
		}
		p := s.Backlog[next]
		copy(s.Backlog[1:], s.Backlog[:next])
		s.Backlog = s.Backlog[1:]
		s.backlogSize = s.backlogSize - len(p) - frameCost
		s.End.send(now, &s.ToHost, p)
	}
}

// strayAt returns the time from which the held bytes of the host no longer count as the start of a
// frame.
func (h *HostSide) strayAt() time.Duration {
	s := &h.s
	held := content(s.FromHost.Held)
	if s.Mode == modeOff || len(held) == 0 {
		return Never
	}

	f := frame{control: held[0]}
	_, isInRange := s.End.acknowledges(f)
	isRepeat := f.control&bitRepeated != 0 && (f.number()+1)%numbers == s.End.Expected
	isNext := f.isNumbered()
	if f.isData() {
		isNext = f.number() == s.End.Expected || isRepeat
	}
	isExpected := isInRange && isNext

	// In modeFailed the host's frame numbers are not known.
	mayBeExpected := s.Mode == modeFailed && f.isNumbered()
	if isExpected || mayBeExpected || f.control == escape {
		return s.Heard + partialFrameAfter
	}
	return s.Heard + strayAfter
}

// Wake returns the time at which Flush must be called again.
func (h *HostSide) Wake(now time.Duration) time.Duration {
	s := &h.s
	at := min(h.strayAt(), s.End.wake(), s.Commands.wake(now))
	if s.Mode == modeEnding {
		at = min(at, s.EndBy)
	}
	if len(s.Backlog) > 0 && now < s.NotReadyUntil {
		at = min(at, s.NotReadyUntil)
	}
	return at
}

// IsBlocked reports whether messages are waiting for room in the session. If so, call Flush again soon.
func (h *HostSide) IsBlocked() bool { return len(h.outbox) > 0 }

// ToHost returns the bytes that are waiting to be written to the host. Later calls do not change them.
func (h *HostSide) ToHost() []byte { return slices.Clip(h.s.ToHost) }

// Wrote reports that the caller has written the first n bytes of ToHost to the host.
func (h *HostSide) Wrote(n int) { h.s.ToHost = h.s.ToHost[n:] }

// TakeCounts returns what has happened since its last call: how many commands were refused, and whether
// the host was made to reset the stick.
func (h *HostSide) TakeCounts() (refusals int, reset bool) {
	refusals = h.refusals
	reset = h.reset
	h.refusals = 0
	h.reset = false
	return refusals, reset
}

// leaveRun ends the run at both HostSide and StickSide, and sends the host's bytes in raw unchanged to the stick.
func (h *HostSide) leaveRun(raw []byte) {
	h.stopStickSide()
	h.s.Lost = false
	h.finish()
	h.outbox.addPlain(raw)
}

// stopStickSide ends the run at the owner.
func (h *HostSide) stopStickSide() {
	if h.s.Mode == modeOn {
		h.outbox.addControl(session.Control{Kind: session.KindZigbeeOff})
	}
}

// passPlain forwards bytes from the stick to the host, except frames whose number may be wrong.
func (h *HostSide) passPlain(now time.Duration, p []byte) {
	s := &h.s
	for len(p) > 0 && s.Parted {
		raw, rest := s.FromOwner.cut(p)
		piece := p[:len(p)-len(rest)]
		p = rest

		f, ok := parse(raw)
		switch {
		case !ok || !f.isNumbered():
			s.ToHost = append(s.ToHost, piece...)
		case now >= s.PartedAt && !s.Lost:
			if s.Mode == modeOff {
				s.FromHost = splitter{} // these bytes were already forwarded
			}
			h.sendError()
		}

		if ok && f.control == controlRSTACK {
			if s.Mode == modeFailed {
				h.leaveRun(s.FromHost.drain())
			}
			s.Parted = false
		}
	}

	s.ToHost = append(s.ToHost, p...)
}

// sendError sends ERROR to the host, which makes the host reset the stick.
func (h *HostSide) sendError() {
	s := &h.s
	h.reset = h.reset || s.Mode != modeFailed || !s.Lost
	s.Mode = modeFailed
	s.Lost = true
	if len(s.ToHost) <= maxPending {
		s.ToHost = append(s.ToHost, errorFrame()...)
	}
}

// fail ends the run. The host receives the queued frames, and then ERROR.
func (h *HostSide) fail(now time.Duration) {
	h.stopStickSide()
	h.beginEnding(now, true)
}

func (h *HostSide) beginEnding(now time.Duration, isLost bool) {
	s := &h.s
	s.Mode = modeEnding
	s.Lost = isLost
	s.EndBy = now + endingTimeout
	s.Commands.Waiting = nil
}

// finish discards the state of the run, except for Tail, which Flush forwards.
func (h *HostSide) finish() {
	s := &h.s
	s.Mode = modeOff
	s.Parted = true
	s.End = end{}
	s.Backlog = nil
	s.backlogSize = 0
	s.Commands.Waiting = nil
	s.Commands.Refusing = false
}

func (h *HostSide) finishEnding(now time.Duration) {
	s := &h.s
	h.finish()
	if s.Lost {
		h.sendError()
	} else {
		h.outbox.addPlain(s.FromHost.drain())
	}
	h.passTail(now)
}

func (h *HostSide) passTail(now time.Duration) {
	tail := h.s.Tail
	h.s.Tail = nil
	h.passPlain(now, tail)
}
