package uart

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
	"github.com/serialspan/serialspan/registry/naming"
)

// ErrRefused is wrapped by the error for a setting that the device did not carry out.
var ErrRefused = errors.New("the device refused")

// Modem is the state of the modem lines.
type Modem struct {
	// Known is false until the owner has reported the lines, and for a device that has none.
	Known bool
	On    line.ModemLines
	// CTS, DSR, DCD and RI count the changes of each input.
	CTS, DSR, DCD, RI uint32
}

// UART is the state of a local UART. It outlives the uses that carry it. One goroutine at a time
// may call the methods that send controls; they block while the session has no room for one. Line,
// Modem and Problem are safe for concurrent use.
type UART struct {
	changed func()

	mu       sync.Mutex
	use      *use.Use      // nil: no program has the UART open
	line     line.Settings // the latest of SetLine
	lineFrom uint64        // offset in the session after the control for the settings before
	lineTo   uint64        // offset after the control for line
	raisedTo uint64        // offset after the control of the latest Raise
	modem    Modem         // as the owner has reported it
	atStart  line.ModemLines
	started  bool            // atStart has the outputs that were on when the session began
	driven   line.ModemLines // outputs that the program has set, and that the owner may not have reported yet
	levels   line.ModemLines // those of driven that are on
	dropped  bool            // Drop has switched the outputs off
	breaking bool
	resumes  bool // the next use goes on with a saved one

	lineErr, signalErr error // why the latest setting of each kind is not in force
	unconfirmed        error // the first refusal since Confirm
}

// New returns a UART without a use. It calls changed when the result of Modem or Problem may have
// changed; changed must not block.
func New(changed func()) *UART { return &UART{changed: changed} }

// Attach makes u the use that gets the controls; nil: none. Call it before the use starts. Without a
// use the UART keeps only the line settings.
func (t *UART) Attach(u *use.Use) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.use, t.lineFrom, t.lineTo, t.raisedTo = u, 0, 0, 0
	t.modem.Known, t.unconfirmed = false, nil
	if t.resumes && u != nil {
		t.resumes = false
		return
	}
	t.resumes, t.started, t.dropped, t.breaking, t.driven = false, false, false, false, 0
	if u != nil {
		t.lineErr, t.signalErr = nil, nil
	}
}

// Line returns the settings of the latest SetLine, for use.Options.Line; zero: there was none.
func (t *UART) Line() line.Settings {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.line
}

// SetLine sets the line settings for the bytes after it. It refuses settings that no UART has.
func (t *UART) SetLine(s line.Settings) error {
	err := s.Check()
	t.mu.Lock()
	u := t.use
	if !t.resumes {
		t.lineErr = err
	}
	if err == nil && s != t.line {
		t.line, t.lineFrom = s, t.lineTo
	}
	t.mu.Unlock()
	if err != nil || u == nil {
		return err
	}
	u.SetLine(s)
	sent, _ := u.Link().Offsets()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.lineTo = sent
	return nil
}

// Drive sets the outputs in mask, as the program has asked: those in on are switched on. Its error
// is line.ErrNoSignals.
func (t *UART) Drive(mask, on line.ModemLines) error {
	if mask &= line.ModemOutputs; mask == 0 {
		return t.checkSignals()
	}
	return t.signal(modemControl(mask, on), func() {
		t.driven, t.levels = t.driven|mask, t.levels&^mask|on&mask
	})
}

// Raise sets the outputs as an open does.
func (t *UART) Raise() {
	t.mu.Lock()
	mask := t.atStart
	if !t.dropped {
		mask &= t.driven &^ t.levels
	}
	if t.dropped = false; !t.started {
		mask = 0
	}
	if mask != 0 && t.use != nil {
		sent, _ := t.use.Link().Offsets()
		t.raisedTo = sent + 1 // before the control leaves: its failure may come at once
	}
	t.mu.Unlock()
	if mask != 0 {
		_ = t.Drive(mask, mask) // the owner has reported modem lines
	}
}

// Drop sets the outputs as the last close does if HUPCL is set. The control names no output, since an
// owner of 0.1.0 would drop fixed lines too.
func (t *UART) Drop() {
	c := session.Control{Kind: session.KindModem, AtClose: true}
	_ = t.signal(c, func() { t.driven, t.dropped = 0, true }) // a device without modem lines has none to drop
}

// SetBreak begins or ends a break. Its error is line.ErrNoSignals.
func (t *UART) SetBreak(on bool) error {
	c := session.Control{Kind: session.KindBreak}
	if on {
		c.Bits = 1
	}
	return t.signal(c, func() { t.breaking = on })
}

// IsBreaking reports whether SetBreak has begun a break and not ended it.
func (t *UART) IsBreaking() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.breaking
}

// Break sends a break whose length the owner measures. Its error is line.ErrNoSignals.
func (t *UART) Break(length time.Duration) error {
	return t.signal(session.Control{Kind: session.KindBreak, Millis: uint64(max(length.Milliseconds(), 1))}, func() { t.breaking = false })
}

// Purge drops waiting bytes in the session and at the owner. bits are session.PurgeReceive and
// PurgeTransmit.
func (t *UART) Purge(bits uint64) {
	if u := t.current(); u != nil {
		u.Purge(bits)
	}
}

// Confirm waits until the owner has carried out all bytes and controls so far. It returns the first
// refusal since the last call, which wraps ErrRefused. Any other error says that ctx or the session
// has ended.
func (t *UART) Confirm(ctx context.Context) error {
	u := t.current()
	if u == nil {
		return nil
	}
	err := u.Ask(ctx, session.Control{Kind: session.KindMark})
	t.mu.Lock()
	defer t.mu.Unlock()
	if err == nil {
		err = t.unconfirmed
	}
	t.unconfirmed = nil
	return err
}

// Problem returns why a setting of the program is not in force; nil: all are. It stays after the
// use has ended, until the next one begins.
func (t *UART) Problem() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.lineErr != nil {
		return t.lineErr
	}
	return t.signalErr
}

// Modem returns the modem lines. The outputs are those that the program has set, even if the owner
// does not have them yet.
func (t *UART) Modem() Modem {
	t.mu.Lock()
	defer t.mu.Unlock()
	m := t.modem
	m.On = m.On&^t.driven | t.levels&t.driven
	return m
}

// HasSignals reports whether the device has modem lines and can send a break. It assumes so until
// the owner has answered.
func (t *UART) HasSignals() bool {
	u := t.current()
	if u == nil || !u.IsAnswered() {
		return true
	}
	_, can := u.Port()
	return slices.Contains(can, session.CapabilityModem)
}

func (t *UART) checkSignals() error {
	if !t.HasSignals() {
		return line.ErrNoSignals
	}
	return nil
}

func (t *UART) current() *use.Use {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.use
}

// signal sends a control that needs modem lines. It calls note with mu held.
func (t *UART) signal(c session.Control, note func()) error {
	err := t.checkSignals()
	t.mu.Lock()
	u := t.use
	if !c.AtClose {
		t.signalErr = err
	}
	if err == nil && u != nil {
		note()
	}
	t.mu.Unlock()
	if err == nil && u != nil {
		u.Control(c)
	}
	return err
}

func modemControl(mask, on line.ModemLines) session.Control {
	return session.Control{Kind: session.KindModem, Mask: uint64(mask), Bits: uint64(on & mask)}
}

// ControlArrived implements link.ArrivalObserver. The Sink of the use must pass on each call.
func (t *UART) ControlArrived(c session.Control) {
	switch c.Kind {
	case session.KindModem:
		t.noteModem(line.ModemLines(c.Bits))
	case session.KindFailed:
		t.noteFailure(c)
	default:
		return
	}
	t.changed()
}

// SessionBegins restates the outputs and the break for an owner that has lost the session. The Sink
// of the use must pass on each call.
func (t *UART) SessionBegins(bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.use == nil || !t.started {
		return // the first session has all controls
	}
	t.lineFrom, t.lineTo, t.raisedTo = 0, 0, 0
	l := t.use.Link()
	if t.driven != 0 {
		l.OfferControl(modemControl(t.driven, t.levels))
	}
	if t.breaking {
		l.OfferControl(session.Control{Kind: session.KindBreak, Bits: 1})
	}
}

func (t *UART) noteModem(on line.ModemLines) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.started {
		t.started, t.atStart = true, on&line.ModemOutputs
	}
	m := &t.modem
	for input, count := range map[line.ModemLines]*uint32{line.CTS: &m.CTS, line.DSR: &m.DSR, line.DCD: &m.DCD, line.RI: &m.RI} {
		if m.Known && (m.On^on)&input != 0 {
			*count++
		}
	}
	m.Known, m.On = true, on
}

// noteFailure notes what the owner did not carry out. The owner uses the same control to report
// settings that another consumer or the rule has made; those are no refusal.
func (t *UART) noteFailure(c session.Control) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.use == nil || strings.HasPrefix(c.Text, "set by ") || c.Mask != 0 && t.use.IsModbus() {
		return
	}
	var err error
	_, acknowledged := t.use.Link().Offsets()
	if now, parseErr := line.Parse(c.Line); parseErr != nil {
		if acknowledged < t.raisedTo {
			return // an open has caused it, and must not fail the program's next call
		}
		err = fmt.Errorf("%w a modem line or a break: %s", ErrRefused, naming.Printable(c.Text))
		t.signalErr, t.breaking = err, false
		t.driven &^= line.ModemLines(c.Mask)
	} else {
		if isNear(now, t.line) || acknowledged < t.lineFrom {
			return // the driver has rounded the rate, or the program has replaced these settings
		}
		if t.use.IsModbus() { // the program works with the rule's line, so its call must not fail
			t.lineErr = fmt.Errorf("the program has set %v, but the Modbus bus keeps %v, as its rule says", t.line, now)
			return
		}
		err = fmt.Errorf("%w the line settings %v and has %v", ErrRefused, t.line, now)
		t.lineErr = err
	}
	if t.unconfirmed == nil {
		t.unconfirmed = err
	}
}

// isNear reports whether two settings differ by at most 2 % of the baud rate, which UARTs tolerate.
func isNear(a, b line.Settings) bool {
	low, high := min(a.Baud, b.Baud), max(a.Baud, b.Baud)
	a.Baud = b.Baud
	return a == b && high-low <= high/50
}
