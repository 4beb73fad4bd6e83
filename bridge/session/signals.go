package session

import (
	"encoding/binary"
	"time"
)

// This file dates the controls that set DTR, RTS or a break. The package comment has the rule.

// flagAge is a flag of SIGNALLED. The frame then holds the signal's age in place of a date.
const flagAge = 1

// SignalDate says when the program sent a signal. The zero value means that the control has no date.
type SignalDate struct {
	Date
	// IsAge means that Millis is the age at which the signal was sent, because the stream has no dates.
	IsAge bool
}

// IsSignal reports whether c can expire, or is a KindCaughtUp. A drain is not a signal.
func (c Control) IsSignal() bool {
	if c.Kind == KindModem {
		return c.Mask != 0 || c.AtOpen || c.AtClose
	}
	return c.Kind == KindBreak || c.Kind == KindReset || c.Kind == KindCaughtUp
}

// DateSignal records when the program sent the control that a consumer's End has just accepted.
func DateSignal(e *End, writtenAt time.Duration) {
	e.out.controls[len(e.out.controls)-1].WrittenAt = &writtenAt
}

// appendSignalled appends a SIGNALLED if the next frame is a signal. Call it only if the device has an age limit.
func (d *dater) appendSignalled(now time.Duration, dst []byte, s *sender, roundTrip time.Duration) []byte {
	for _, c := range s.controls {
		if c.Offset == s.next && c.WrittenAt != nil {
			return appendSignalDate(dst, d.signalDate(now, *c.WrittenAt, roundTrip))
		}
	}
	return dst
}

// signalDate returns the date of a signal that is sent now. roundTrip only counts on a stream without dates.
func (d *dater) signalDate(now, writtenAt, roundTrip time.Duration) SignalDate {
	writtenAt = d.writtenAt(burst{First: writtenAt}, now)
	if !d.isOn {
		allowance := min(MinAllowance+2*roundTrip, MaxAllowance)
		return SignalDate{Date: Date{Millis: uint32((now - writtenAt).Milliseconds()), Allowance: allowance}, IsAge: true}
	}

	date := Date{Millis: d.clock.of(writtenAt, now), Allowance: d.allowance()}
	if d.isUnconfirmed && now-writtenAt > d.limit+MinAllowance {
		date.Allowance = MinAllowance // the round trip may be the length of an outage
	}
	return SignalDate{Date: date}
}

func appendSignalDate(dst []byte, d SignalDate) []byte {
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeSignalled, writtenSize), d.Millis)
	dst = binary.BigEndian.AppendUint16(dst, uint16(d.Allowance.Milliseconds()))
	if d.IsAge {
		return append(dst, flagAge)
	}
	return append(dst, 0)
}

// handleSignalled keeps the date for the next CONTROL frame.
func (r *clockReporter) handleSignalled(payload []byte) {
	if len(payload) < writtenSize {
		return
	}
	if isAge := payload[6]&flagAge != 0; isAge || r.read != nil {
		r.nextSignal = SignalDate{Date: parseDate(payload), IsAge: isAge}
	}
}

// takeSignalDate returns the date of the CONTROL frame that has just arrived.
func (r *clockReporter) takeSignalDate() SignalDate {
	date := r.nextSignal
	r.nextSignal = SignalDate{}
	return date
}
