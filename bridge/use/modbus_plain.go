package use

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/modbus"
	"github.com/serialspan/serialspan/bridge/internal/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/line"
)

const (
	// plainWrites is the number of writes that are inspected to recognise a Modbus program.
	plainWrites = 3
	// safeStale is the shortest timeout of common Modbus programs. A max_stale below it drops a request
	// before its program gives up.
	safeStale = 500 * time.Millisecond
)

// plainModbus recognises a Modbus RTU program on a device without "protocol: modbus", so that status can
// recommend the mode. It inspects only the first writes, and never changes the stream. It is safe for
// concurrent use.
type plainModbus struct {
	use       *Use
	inspected atomic.Int32 // number of writes inspected so far
	matched   atomic.Int32 // number of those writes that were Modbus requests
}

// inspect checks whether a write from the program consists of Modbus requests.
func (m *plainModbus) inspect(p []byte) {
	if len(p) == 0 || m.inspected.Load() >= plainWrites || m.inspected.Add(1) > plainWrites {
		return
	}
	for len(p) > 0 { // several writes can arrive together
		size := modbus.BeginsWithRequest(p)
		if size == 0 {
			return
		}
		p = p[size:]
	}
	if m.matched.Add(1) == plainWrites {
		m.updateNote()
	}
}

// updateNote sets or clears the status note that recommends "protocol: modbus". It is also called after each ACCEPT,
// because the program's writes may come before the ACCEPT.
func (m *plainModbus) updateNote() {
	u := m.use
	u.mu.Lock()
	defer u.mu.Unlock()
	notes := consumer.NotesOf(u.requests.record)
	dropsInTime := u.staleLimit > 0 && u.staleLimit < safeStale
	switch mode := u.requests.mode.Load(); {
	case mode == modeModbus, dropsInTime:
		notes.SetPlain(consumer.PlainDevice{})
	case mode == modePlain && m.matched.Load() == plainWrites:
		settings := recommendedLine(u.Options, u.uart.Status().Line, u.target.RuleLine)
		notes.SetPlain(consumer.PlainDevice{Name: u.target.Device, Host: u.target.node(), Line: settings})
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
