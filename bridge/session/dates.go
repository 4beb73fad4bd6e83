package session

import (
	"encoding/binary"
	"math"
	"time"
)

// This file has the wire format of dated commands, and the owner's part in it. The package comment has the rule.

// Sizes of the payloads of CLOCK and WRITTEN. A receiver ignores extra bytes, so that later versions can append fields.
const (
	clockSize   = 4 + 4 + 4 + 4 + 1
	writtenSize = 4 + 2 + 1
)

// The flags of CLOCK.
const (
	flagExcusing = 1 << iota
	flagFinal
)

// The flags of WRITTEN.
const (
	flagContinues = 1 << iota
	flagTransfer
)

// OwnerClock is a reading of the owner's clock, with the state of its check of dates. It travels in ACCEPT and CLOCK.
type OwnerClock struct {
	// Millis counts from any point, includes suspends of the host, and wraps around. For a printer, an owner that
	// sends Accept.PresentMillis counts from the start of its host.
	Millis uint32 `cbor:"1,keyasint"`
	// LimitMillis is the device's max_stale, or 0 if it has none.
	LimitMillis uint32 `cbor:"2,keyasint,omitempty"`
	// ExcusedMillis is 0 unless the session's last command has waited for a busy device, or was a transfer. It is then
	// 1 plus the age of that command, which is also the most that a command waiting behind the session has aged.
	ExcusedMillis uint32 `cbor:"3,keyasint,omitempty"`
	// Dropped is the number of bytes that the owner has dropped as too old in this session. It wraps around.
	Dropped uint32 `cbor:"4,keyasint,omitempty"`
	// IsExcusing means that the device has recently been busy, or has received a transfer. Only the owner can then
	// tell whether a command is too old.
	IsExcusing bool `cbor:"5,keyasint,omitempty"`
	// HeldMillis is how long the owner took to respond to the OPEN. It is only set in ACCEPT.
	HeldMillis uint32 `cbor:"6,keyasint,omitempty"`
}

// Date says when the program wrote the bytes of one DATA frame. The zero value means that the frame has no date.
type Date struct {
	Millis     uint32        // the time of the write, on the clock of OwnerClock.Millis
	Allowance  time.Duration // how much later than max_stale the bytes may reach the driver
	Continues  bool          // the bytes belong to the same command as those before them
	IsHeadless bool          // the consumer has dropped the start of that command
	IsTransfer bool
}

// clockReporter sends the owner's CLOCK frames.
type clockReporter struct {
	read      func() OwnerClock // nil unless the consumer of this stream dates its commands
	sent      OwnerClock        // the last reading that was sent
	isDue     bool
	next      Date // the date of the next DATA frame
	afterSkip bool // the last bytes that arrived were a SKIP

	nextSignal SignalDate // the date of the next CONTROL frame
}

// ReportClock makes an owner's End send CLOCK frames with the results of read, and accept dates. Call it for each
// stream. read is nil if the consumer does not date its commands.
func (r *clockReporter) ReportClock(read func() OwnerClock) {
	r.read = read
	r.next = Date{}
	r.nextSignal = SignalDate{}
}

// ReportsClock reports whether ReportClock is in effect.
func (r *clockReporter) ReportsClock() bool { return r.read != nil }

// SendClock makes the next Output send a CLOCK. Call it when max_stale has changed.
func (r *clockReporter) SendClock() { r.isDue = r.read != nil }

// appendClock appends a CLOCK if one is due. isResponse means that an ACK or a PONG is being sent.
func (r *clockReporter) appendClock(dst []byte, isResponse bool) []byte {
	if r.read == nil || (!isResponse && !r.isDue) {
		return dst
	}

	c := r.read()
	if !r.isDue && c.LimitMillis == 0 && c.Dropped == r.sent.Dropped {
		return dst
	}
	r.isDue = false
	r.sent = c
	return appendClockFrame(dst, c, 0)
}

func appendClockFrame(dst []byte, c OwnerClock, flags byte) []byte {
	dst = appendHeader(dst, typeClock, clockSize)
	for _, n := range [...]uint32{c.Millis, c.LimitMillis, c.ExcusedMillis, c.Dropped} {
		dst = binary.BigEndian.AppendUint32(dst, n)
	}
	if c.IsExcusing {
		flags |= flagExcusing
	}
	return append(dst, flags)
}

// parseClock reads the payload of a CLOCK, which must have at least clockSize bytes.
func parseClock(payload []byte) (c OwnerClock, isFinal bool) {
	c.Millis = binary.BigEndian.Uint32(payload)
	c.LimitMillis = binary.BigEndian.Uint32(payload[4:])
	c.ExcusedMillis = binary.BigEndian.Uint32(payload[8:])
	c.Dropped = binary.BigEndian.Uint32(payload[12:])
	c.IsExcusing = payload[16]&flagExcusing != 0
	return c, payload[16]&flagFinal != 0
}

func appendWritten(dst []byte, d Date) []byte {
	dst = binary.BigEndian.AppendUint32(appendHeader(dst, typeWritten, writtenSize), d.Millis)
	dst = binary.BigEndian.AppendUint16(dst, uint16(min(d.Allowance.Milliseconds(), math.MaxUint16)))

	var flags byte
	if d.Continues {
		flags |= flagContinues
	}
	if d.IsTransfer {
		flags |= flagTransfer
	}
	return append(dst, flags)
}

// BeginsCommand reports whether f is the first frame of a dated command, or wraps such a frame.
func (f Frame) BeginsCommand() bool {
	for each := range Unwrap(f) {
		if each.Type == typeWritten && len(each.Payload) >= writtenSize && each.Payload[6]&flagContinues == 0 {
			return true
		}
	}
	return false
}

// handleWritten keeps the date for the next DATA frame.
func (r *clockReporter) handleWritten(payload []byte) {
	if r.read == nil || len(payload) < writtenSize {
		return
	}

	r.next = parseDate(payload)
	r.next.Continues = payload[6]&flagContinues != 0
	r.next.IsHeadless = r.next.Continues && r.afterSkip
	r.next.IsTransfer = payload[6]&flagTransfer != 0
}

// parseDate reads the date and the allowance of a WRITTEN or a SIGNALLED, which must have at least writtenSize bytes.
func parseDate(payload []byte) Date {
	allowance := time.Duration(binary.BigEndian.Uint16(payload[4:])) * time.Millisecond
	return Date{Millis: binary.BigEndian.Uint32(payload), Allowance: min(max(allowance, MinAllowance), MaxAllowance)}
}

// takeDate returns the date of the DATA frame that has just arrived.
func (r *clockReporter) takeDate() Date {
	date := r.next
	r.next = Date{}
	r.afterSkip = false
	return date
}
