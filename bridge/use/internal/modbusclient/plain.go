package modbusclient

import (
	"sync/atomic"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/dialogue/habit"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/use/internal/requests"
)

// plainWrites is the number of writes that are inspected to recognise a Modbus program.
const plainWrites = 3

// plainNote recognises a Modbus RTU program on a device without "protocol: modbus", so that status can say what the
// mode adds. It decides by the first writes, and never changes the stream. It is safe for concurrent use.
type plainNote struct {
	inspected atomic.Int32 // number of writes inspected so far, up to plainWrites
	matched   atomic.Int32 // number of those writes that were Modbus requests
}

// InspectPlain must be called with each write to a device that is not known to be a Modbus bus, before it is sent.
func (b *Bus) InspectPlain(p []byte) {
	m := &b.plain
	if len(p) == 0 || m.inspected.Load() >= plainWrites {
		return
	}
	if m.inspected.Add(1) <= plainWrites && habit.SplitRequests(p) != nil && m.matched.Add(1) == plainWrites {
		b.UpdateNote()
	}
}

// UpdateNote sets or clears the status note that recommends "protocol: modbus". Call it after each ACCEPT, because the
// program's writes may come before that.
func (b *Bus) UpdateNote() {
	notes := b.Requests.Record.Notes()
	b.config.Port.WithDevice(func(d Device) {
		dropsInTime := d.StaleLimit > 0 && d.StaleLimit < consumer.ShortestTimeout
		switch mode := b.Requests.Mode(); {
		case mode == requests.ModeModbus || dropsInTime:
			notes.SetPlain(consumer.PlainDevice{})
		case mode == requests.ModePlain && b.plain.matched.Load() == plainWrites:
			notes.SetPlain(consumer.PlainDevice{Name: d.Name, Host: d.Host, Line: d.recommendedLine()})
		}
	})
}

// Device is what the note needs to know about a use's device.
type Device struct {
	Name, Host     string
	Line, RuleLine line.Settings // the settings in force, and those of its rule
	IsFrameless    bool          // the program cannot choose data bits and parity
	StaleLimit     time.Duration // its max_stale, or 0
}

// recommendedLine returns the line settings that the note recommends for the rule. These are the settings in force,
// except that a program on a PTY cannot choose data bits and parity. If those differ from the rule's, the owner's
// driver has ignored them, and the note must not remove them from the rule.
func (d Device) recommendedLine() line.Settings {
	if d.IsFrameless && !d.Line.IsZero() {
		return d.Line.WithFrameOf(d.RuleLine)
	}
	return d.Line
}
