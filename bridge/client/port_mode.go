package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/internal/stream/link"
	"github.com/serialspan/serialspan/bridge/internal/uart"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/session"
)

// SetMode sets baud rate, data bits, parity and stop bits for the bytes written after it. It returns
// when the device has them. As in go.bug.st/serial, flow control does not change, InitialStatusBits
// are ignored, BaudRate 0 means 9600, and DataBits 0 means 8. 1.5 stop bits are only possible with 5
// data bits, and 2 only with 6 to 8.
func (p *Port) SetMode(mode *serial.Mode) error {
	settings, err := modeSettings(*mode, p.Line().Flow)
	if err != nil {
		return err
	}
	return p.SetLine(settings)
}

// SetLine is like SetMode, but sets all line settings, including flow control.
func (p *Port) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return &PortError{code: lineCode(s), err: Errorf(Invalid, "", "set line settings of device %q: %v", p.device, err)}
	}
	if p.readOnly {
		return portError(p.readOnlyError("set line settings of"))
	}
	err := p.request("set line settings "+s.String()+" of", uart.SetLine(s))
	if refusal, ok := errors.AsType[*uart.Refusal](err); ok {
		return &PortError{code: differingSetting(s, refusal.InForce), err: err}
	}
	return err
}

// Line returns the current line settings. The result is zero if the device has none, or if they are
// unknown. If the driver has merely rounded the baud rate, Line returns the rate that was requested.
func (p *Port) Line() line.Settings { return p.use.Lines.Status().Line }

// Modem returns the modem lines whose state is known, including outputs, and the lines that are on. Both
// results are empty if the device has no modem lines. The device's owner reports each change. Right after
// the open, Modem waits up to two seconds for the first report.
func (p *Port) Modem() (known, on line.ModemLines) {
	p.mu.Lock()
	defer p.mu.Unlock()
	expired := false
	defer p.expireAfter(modemTimeout, &expired).Stop()
	for {
		now := p.use.Lines.Status()
		isAwaitingReport := now.Known == 0 && now.HasSignals
		hasEnded := p.closed || p.useEnded
		if !isAwaitingReport || expired || hasEnded {
			return now.Known, now.Reported
		}
		p.changed.Wait()
	}
}

// Note returns a human-readable description of an unusual state of the device, or "" if all is normal.
func (p *Port) Note() string { return p.state().note }

// modeSettings converts a mode to line settings. Its errors are PortErrors.
func modeSettings(m serial.Mode, flow line.Flow) (line.Settings, error) {
	refuse := func(code serial.PortErrorCode, what string, value any) (line.Settings, error) {
		return line.Settings{}, &PortError{code: code, err: Errorf(Invalid, "", "set mode: %s %v", what, value)}
	}

	m.BaudRate = cmp.Or(m.BaudRate, 9600)
	m.DataBits = cmp.Or(m.DataBits, 8)

	parities := map[serial.Parity]line.Parity{
		serial.NoParity: line.ParityNone, serial.OddParity: line.ParityOdd, serial.EvenParity: line.ParityEven,
		serial.MarkParity: line.ParityMark, serial.SpaceParity: line.ParitySpace,
	}
	stops := map[serial.StopBits]line.StopBits{
		serial.OneStopBit: line.StopOne, serial.OnePointFiveStopBits: line.StopOneAndHalf, serial.TwoStopBits: line.StopTwo,
	}
	parity, parityOK := parities[m.Parity]
	stop, stopOK := stops[m.StopBits]

	switch {
	case m.BaudRate < 0 || int64(m.BaudRate) > math.MaxUint32:
		return refuse(serial.InvalidSpeed, "baud rate", m.BaudRate)
	case m.DataBits < 5 || m.DataBits > 8:
		return refuse(serial.InvalidDataBits, "data bits", m.DataBits)
	case !parityOK:
		return refuse(serial.InvalidParity, "parity", int(m.Parity))
	case !stopOK:
		return refuse(serial.InvalidStopBits, "stop bits", int(m.StopBits))
	}

	s := line.Settings{Baud: uint32(m.BaudRate), DataBits: uint8(m.DataBits), Parity: parity, StopBits: stop, Flow: flow}
	if err := s.Check(); err != nil {
		return refuse(serial.InvalidStopBits, "stop bits", fmt.Sprintf("with %d data bits: %v", m.DataBits, err))
	}
	return s, nil
}

// lineCode returns the error code for settings that Check rejects.
func lineCode(s line.Settings) serial.PortErrorCode {
	switch {
	case s.Baud == 0:
		return serial.InvalidSpeed
	case s.DataBits < 5 || s.DataBits > 8:
		return serial.InvalidDataBits
	case s.Parity > line.ParitySpace:
		return serial.InvalidParity
	}
	return serial.InvalidStopBits
}

// differingSetting returns the error code for the first setting that the device did not apply.
func differingSetting(wanted, now line.Settings) serial.PortErrorCode {
	switch {
	case !(line.Settings{Baud: wanted.Baud}).Near(line.Settings{Baud: now.Baud}):
		return serial.InvalidSpeed
	case wanted.DataBits != now.DataBits:
		return serial.InvalidDataBits
	case wanted.Parity != now.Parity:
		return serial.InvalidParity
	case wanted.StopBits != now.StopBits:
		return serial.InvalidStopBits
	}
	return serial.FunctionNotImplemented // only the flow control can differ
}

// Drain waits until the device's driver has sent all written bytes. Like ResetInputBuffer and
// ResetOutputBuffer, it blocks during an outage, until the session resumes or ends.
func (p *Port) Drain() error { return p.request("drain", uart.Drain()) }

// Unacknowledged returns how many written bytes the device's host has not passed to its driver yet. Each pending
// request, such as a Drain, counts as one more byte.
func (p *Port) Unacknowledged() int {
	sent, acknowledged := p.use.Link().Offsets()
	return int(sent - acknowledged)
}

// ResetInputBuffer discards all unread bytes that the device has sent so far, both here and on its owner.
// Read then returns only later bytes.
func (p *Port) ResetInputBuffer() error {
	p.discard()
	err := p.purge(session.PurgeReceive)
	p.use.Link().DiscardUntil(0)
	p.discard()
	return err
}

// ResetOutputBuffer discards all written bytes that the device has not received, both here and on its
// owner. A Write that is blocked at the time continues with the rest of its bytes.
func (p *Port) ResetOutputBuffer() error {
	if p.readOnly {
		return portError(p.readOnlyError("purge"))
	}
	return p.purge(session.PurgeTransmit)
}

// purge discards the buffers that bits selects, and returns when the device's owner has done so too.
func (p *Port) purge(bits uint64) error {
	return p.requestError("purge", p.use.Link().Purge(context.Background(), bits))
}

// SetDTR sets the modem line Data Terminal Ready and returns when that is done. If the time between two
// changes matters, use Reset or Client.Signal instead, which run on the device's owner.
func (p *Port) SetDTR(dtr bool) error { return p.drive(line.DTR, outputs(line.DTR, dtr)) }

// SetRTS sets the modem line Request To Send, as SetDTR does.
func (p *Port) SetRTS(rts bool) error { return p.drive(line.RTS, outputs(line.RTS, rts)) }

func outputs(lines line.ModemLines, on bool) line.ModemLines {
	if on {
		return lines
	}
	return 0
}

// drive sets the outputs in mask: those in on are switched on, the others off.
func (p *Port) drive(mask, on line.ModemLines) error {
	return p.signal("set modem lines of", uart.Drive(mask, on))
}

// GetModemStatusBits returns the modem inputs. It does not query the device's owner, because the owner
// reports each change immediately. The result is therefore half a round trip old. If the device has no
// modem lines, the error is a PortError with serial.FunctionNotImplemented.
func (p *Port) GetModemStatusBits() (*serial.ModemStatusBits, error) {
	known, on := p.Modem()
	if err := p.ended("read modem lines of"); err != nil {
		return nil, err
	}
	if known == 0 {
		return nil, portError(Errorf(Unsupported, "", "read modem lines of device %q: it has none", p.device))
	}
	return &serial.ModemStatusBits{CTS: on.Has(line.CTS), DSR: on.Has(line.DSR), RI: on.Has(line.RI), DCD: on.Has(line.DCD)}, nil
}

// Break sends a break and returns when it has ended. The device's owner times the break, which lasts from
// 1 ms to 10 s.
func (p *Port) Break(length time.Duration) error {
	return p.signal("send break to", uart.Break(length))
}

// Reset runs a reset recipe from the device's profile and returns when it has finished. The recipe runs on
// the device's owner, so its timing is exact.
func (p *Port) Reset(recipe string) error {
	return p.signal("reset", session.Control{Kind: session.KindReset, Text: recipe})
}

// signal sends a request that needs modem lines.
func (p *Port) signal(verb string, c session.Control) error {
	switch {
	case p.readOnly:
		return portError(p.readOnlyError(verb))
	case !p.use.Lines.Status().HasSignals && p.ended(verb) == nil:
		return portError(wrapFailure(line.ErrNoSignals, "%s device %q", verb, p.device))
	}
	return p.request(verb, c)
}

// errLost is the error for a request whose session was lost. A new session may already have started.
var errLost = errors.New("the session was lost before the device's host confirmed it")

// request sends a control, and waits until the device's owner has carried it out. It returns an error if
// the device did not do it.
func (p *Port) request(verb string, c session.Control) error {
	if err := p.ended(verb); err != nil {
		return err
	}
	err := p.use.Lines.Do(context.Background(), c)
	p.reportState()
	if refusal, ok := errors.AsType[*uart.Refusal](err); ok {
		err = refusedError{refusal}
	}
	return p.requestError(verb, err)
}

// refusedError rewords a uart.Refusal without naming the request, because the errors of a Port already name it.
type refusedError struct{ *uart.Refusal }

func (e refusedError) Error() string {
	text := e.Text
	if !e.InForce.IsZero() {
		if text != "" {
			text += "; "
		}
		text += "its line settings are " + e.InForce.String()
	}
	return "the device did not apply the request: " + text
}

func (e refusedError) Unwrap() error { return e.Refusal }

// requestError converts the result of a request into the error that the program receives.
func (p *Port) requestError(verb string, err error) error {
	if err == nil {
		return nil
	}
	if errors.Is(err, link.ErrClosed) {
		err = errLost
	}
	if over := p.ended(verb); over != nil {
		return over
	}
	return portError(wrapFailure(err, "%s device %q", verb, p.device))
}
