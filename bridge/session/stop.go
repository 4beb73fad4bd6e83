package session

import (
	"slices"
	"time"
)

// This file lets either side of a session with dates stop cleanly: between two commands, and with both sides
// agreeing on which bytes were delivered. The other bytes can then move to the next session.

// stopState is the consumer's state for a clean stop of either side.
type stopState struct {
	isStopping bool // see End.BeginStop
	beganAt    time.Duration
	isHolding  bool   // a new command has begun since then
	holdFrom   uint64 // its offset

	isAckFinal bool   // the owner has said that its next ACK is the last one
	sentUntil  uint64 // no offset from here on can have reached the device, apart from those sent on the current stream

	isSettled bool          // every byte has either been acknowledged, or can never reach the device in this session
	settledAt time.Duration // since when
}

func (s *stopState) noteWrite(offset uint64, from origin) {
	if s.isStopping && !s.isHolding && from.begins {
		s.isHolding = true
		s.holdFrom = offset
	}
}

// BeginStop prepares a consumer's clean stop. The End still sends the current command, but no later one. It returns
// the longest sensible wait for StopsAt, or 0 if the owner does not support a clean stop.
func (e *End) BeginStop(now time.Duration) time.Duration {
	if !e.dater.isOn {
		return 0
	}

	e.stop.isStopping = true
	e.stop.beganAt = now
	e.batcher.sendAt = 0
	return MaxBurst + e.dater.allowance()
}

// StopsAt returns when the last command before a clean stop is complete, and the offset after it. A pause does not
// prove that yet, because a busy process may not have read the next write.
func (e *End) StopsAt() (at time.Duration, offset uint64) {
	if e.stop.isHolding {
		return 0, e.stop.holdFrom
	}
	return e.command.closesAt, e.out.end
}

// AppendFinal appends the frames with which an owner says exactly what it has delivered. It must have stopped
// delivering, and must send CLOSE next. AppendFinal appends nothing unless ReportClock is in effect.
func (e *End) AppendFinal(now time.Duration, dst []byte) []byte {
	if e.clockReporter.read == nil {
		return dst
	}
	return e.in.appendAck(now, appendClockFrame(dst, e.clockReporter.read(), flagFinal))
}

// noteClose records that the owner has closed the session.
func (e *End) noteClose(now time.Duration) {
	if e.stop.isAckFinal {
		e.out.next = e.out.base
		e.stop.sentUntil = e.out.base
		e.stop.isSettled = true
		e.stop.settledAt = now
		e.Disconnect()
	}
}

// transmitted returns the offset from which nothing can have reached the peer.
func (s *stopState) transmitted(out *sender) uint64 { return max(s.sentUntil, out.next) }

// hasBytesInDoubt reports whether any unacknowledged offset may have reached the device.
func (s *stopState) hasBytesInDoubt(out *sender) bool { return s.transmitted(out) > out.base }

// SettleUnsent lets the bytes that are written next move to another session, as after a clean stop at the given time. It
// does so only if e has no stream, and nothing else to deliver that could have reached the device.
func SettleUnsent(e *End, at time.Duration) {
	if !e.liveness.connected && len(e.out.bursts) == 0 && !e.stop.hasBytesInDoubt(&e.out) {
		e.stop.isSettled = true
		e.stop.settledAt = at
	}
}

// CanMove reports whether an ended session has undelivered bytes for MoveTo. It must have stopped cleanly within the
// time limit, and have no controls left that the next session would not repeat in the same order.
func (e *End) CanMove(now, limit time.Duration) bool {
	isRecent := e.stop.isSettled && now-e.stop.settledAt <= limit
	if !isRecent || len(e.out.bursts) == 0 {
		return false
	}

	// The next session begins with the program's latest settings, so those from before the first byte are in order.
	firstByte := e.out.bursts[0].From
	return !slices.ContainsFunc(e.out.controls, func(c bufferedControl) bool { return c.Offset > firstByte && c.affectsBytes() })
}

// MoveTo writes the undelivered bytes to the End of the next session, whose clock reads nextNow. It returns their
// number. The fences between them move too. Call it only if CanMove has returned true.
func (e *End) MoveTo(now time.Duration, next *End, nextNow time.Duration) (moved int) {
	s := &e.out
	next.out.saving = true // a full window must fit behind the controls that next already has
	defer func() { next.out.saving = false }()

	fences := slices.DeleteFunc(slices.Clone(s.controls), func(c bufferedControl) bool { return !c.isFence() })
	for _, b := range s.bursts {
		from := origin{age: max(1, now-e.dater.writtenAt(b, now)), outageAge: b.outageAgeAt(now), isTransfer: b.IsTransfer}
		from.continues = moved > 0 && b.Continues
		from.begins = !from.continues

		for start := max(b.From, s.base); start < b.Until; {
			until := b.Until
			if len(fences) > 0 {
				until = min(until, fences[0].Offset)
			}
			if until <= start {
				next.out.appendControl(fences[0].Body, 0)
				start = max(start, until+1)
				fences = fences[1:]
				continue
			}

			moved += next.write(nextNow, s.bytesIn(offsetRange{start, until}), b.AgeLimit, from)
			from.continues, from.begins = true, false
			start = until
		}
	}
	for _, c := range fences {
		next.out.appendControl(c.Body, 0)
	}
	return moved
}

func (b bufferedControl) isFence() bool {
	var c Control
	return decoding.Unmarshal(b.Body, &c) == nil && c.Kind == KindFence
}

// affectsBytes reports whether it matters which bytes the device gets before this control, and MoveTo cannot keep that.
func (b bufferedControl) affectsBytes() bool {
	var c Control
	if err := decoding.Unmarshal(b.Body, &c); err != nil {
		return true
	}
	harmless := []Kind{KindDone, KindHalfClosed, KindMark, KindFlushed, KindLingers, KindCaughtUp, KindNeedsPower, KindFence}
	return !c.AtClose && !slices.Contains(harmless, c.Kind)
}

// bytesIn returns a copy of the buffered bytes in a range, without the placeholders of controls.
func (s *sender) bytesIn(k offsetRange) (p []byte) {
	for _, c := range s.controls {
		if k.From <= c.Offset && c.Offset < k.Until {
			p = s.appendRange(p, k.From, c.Offset)
			k.From = c.Offset + 1
		}
	}
	return s.appendRange(p, k.From, k.Until)
}
