package use

import (
	"sync/atomic"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/internal/modbus/requests"
	"github.com/serialspan/serialspan/bridge/line"
)

// plainWrites is the number of writes that are inspected to recognise a Modbus program.
const plainWrites = 3

// plainModbus recognises a Modbus RTU program on a device without "protocol: modbus", so that status can
// recommend the mode, and report it if the program falls behind its responses. It decides by the first writes, and
// never changes the stream. It is safe for concurrent use.
type plainModbus struct {
	use       *Use
	inspected atomic.Int32 // number of writes inspected so far, up to plainWrites
	matched   atomic.Int32 // number of those writes that were Modbus requests
	isExempt  atomic.Bool  // the device is a Modbus bus, or its max_stale drops a request before its program gives up
	lag       lagWatch
}

// bind sets the use, which embeds m.
func (m *plainModbus) bind(u *Use) {
	m.use = u
	m.lag.use = u
}

// isWatching reports whether the program needs the mode, as far as its writes so far show.
func (m *plainModbus) isWatching() bool {
	matched := m.matched.Load()
	return matched > 0 && matched >= min(m.inspected.Load(), plainWrites) && !m.isExempt.Load()
}

// inspect must be called with each write of the program, before it is sent.
func (m *plainModbus) inspect(p []byte) {
	isEarly := m.inspected.Load() < plainWrites
	if len(p) == 0 || (!isEarly && !m.isWatching()) {
		return
	}

	expected, isModbus := countRequests(p)
	if isEarly && m.inspected.Add(1) <= plainWrites && isModbus && m.matched.Add(1) == plainWrites {
		m.updateNote()
	}
	if m.isWatching() {
		for range expected {
			m.lag.noteRequest()
		}
	}
}

// countRequests returns how many responses the requests at the start of p expect, and whether p contains nothing
// else. Several writes can arrive together.
func countRequests(p []byte) (expected int, isModbus bool) {
	for len(p) > 0 {
		size := modbus.BeginsWithRequest(p)
		if size == 0 {
			return expected, false
		}
		if !(modbus.Config{}).IsBroadcast(p[:size]) {
			expected++
		}
		p = p[size:]
	}
	return expected, true
}

// deliver passes the device's bytes to the program with write, and returns its results.
func (m *plainModbus) deliver(p []byte, write func([]byte) (int, error)) (int, error) {
	if !m.isWatching() {
		return write(p)
	}
	return m.lag.deliver(p, write)
}

// updateNote sets or clears the status note that recommends "protocol: modbus". It is also called after each ACCEPT,
// because the program's writes may come before the ACCEPT.
func (m *plainModbus) updateNote() {
	u := m.use
	notes := consumer.NotesOf(u.requests.Record)

	u.mu.Lock()
	mode := u.requests.Mode()
	dropsInTime := u.staleLimit > 0 && u.staleLimit < consumer.ShortestTimeout
	isExempt := mode == requests.ModeModbus || dropsInTime
	m.isExempt.Store(isExempt)
	switch {
	case isExempt:
		notes.SetPlain(consumer.PlainDevice{})
	case mode == requests.ModePlain && m.matched.Load() == plainWrites:
		settings := recommendedLine(u.Options, u.uart.Status().Line, u.target.RuleLine)
		notes.SetPlain(consumer.PlainDevice{Name: u.target.Device, Host: u.target.node(), Line: settings})
	}
	u.mu.Unlock()

	if isExempt {
		m.lag.reset()
	}
}

// recommendedLine returns the line settings that the note recommends for the rule. These are the settings in force,
// except that a program on a PTY cannot choose data bits and parity. If those differ from the rule's, the owner's
// driver has ignored them, and the note must not remove them from the rule.
func recommendedLine(o Options, inForce, rule line.Settings) line.Settings {
	if o.Frameless && !inForce.IsZero() {
		return inForce.WithFrameOf(rule)
	}
	return inForce
}
