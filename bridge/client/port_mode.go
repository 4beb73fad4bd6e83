package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"go.bug.st/serial"

	"github.com/serialspan/serialspan/bridge/internal/link"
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

// SetLine is SetMode with all line settings, flow control included.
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

// Line returns the line settings in force. It is zero if the device has none, or if they are not
// known. A baud rate that the driver has only rounded is returned as it was set.
func (p *Port) Line() line.Settings { return p.use.UART().Line }

// Modem returns the modem lines whose state is known, outputs included, and those that are on. The
// device's node reports each change. Both are empty if the device has no modem lines. Right after
// the open, Modem waits for the first report, two seconds at most.
func (p *Port) Modem() (known, on line.ModemLines) {
	p.mu.Lock()
	defer p.mu.Unlock()
	expired := false
	defer p.expireAfter(modemTimeout, &expired).Stop()
	for {
		now := p.use.UART()
		isAwaitingReport := now.Known == 0 && now.HasSignals
		hasEnded := p.closed || p.useEnded
		if !isAwaitingReport || expired || hasEnded {
			return now.Known, now.Reported
		}
		p.changed.Wait()
	}
}

// Note describes an unusual state of the device for people; empty: all is normal.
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

// lineCode returns the code for settings that Check refuses.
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

// differingSetting returns the code for the first setting that the device did not take.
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
	return serial.FunctionNotImplemented // the flow control
}

// Drain waits until the device's driver has sent all written bytes.
func (p *Port) Drain() error { return p.request("drain", uart.Drain()) }

// ResetInputBuffer drops all unread bytes that the device has sent until now, here and at its node.
// Read then returns only later bytes.
func (p *Port) ResetInputBuffer() error {
	p.discard()
	err := p.purge(session.PurgeReceive)
	p.use.Link().DiscardUntil(0)
	p.discard()
	return err
}

// ResetOutputBuffer drops all written bytes that the device has not received, here and at its node. A
// Write that blocks meanwhile continues with the rest of its bytes.
func (p *Port) ResetOutputBuffer() error {
	if p.readOnly {
		return portError(p.readOnlyError("purge"))
	}
	return p.purge(session.PurgeTransmit)
}

// purge purges and returns when the device's node has done so.
func (p *Port) purge(bits uint64) error {
	return p.requestError("purge", p.use.Link().Purge(context.Background(), bits))
}

// SetDTR sets the modem line Data Terminal Ready and returns when that is done. If the time between
// two changes matters, use Reset or Client.Signal instead: they run at the device's node.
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

// GetModemStatusBits returns the modem inputs. It does not ask the device's node, which reports
// each change at once: so the result is half a round trip old. Without modem lines the error is a
// PortError of serial.FunctionNotImplemented.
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

// Break sends a break and returns after it. The device's node measures the length: 1 ms to 10 s.
func (p *Port) Break(length time.Duration) error {
	return p.signal("send break to", uart.Break(length))
}

// Reset runs a reset recipe of the device's profile and returns after it. It runs on the device's
// node, where its timing is exact.
func (p *Port) Reset(recipe string) error {
	return p.signal("reset", session.Control{Kind: session.KindReset, Text: recipe})
}

// signal sends a request that needs modem lines.
func (p *Port) signal(verb string, c session.Control) error {
	switch {
	case p.readOnly:
		return portError(p.readOnlyError(verb))
	case !p.use.UART().HasSignals && p.ended(verb) == nil:
		return portError(wrapFailure(line.ErrNoSignals, "%s device %q", verb, p.device))
	}
	return p.request(verb, c)
}

// errLost ends a request whose session was lost. The next session may already be there.
var errLost = errors.New("the session was lost before the device's host confirmed it")

// request sends a control, and waits until the device's node has carried it out. It returns an error if
// the device did not do it.
func (p *Port) request(verb string, c session.Control) error {
	if err := p.ended(verb); err != nil {
		return err
	}
	err := p.use.Do(context.Background(), c)
	p.reportState()
	if refusal, ok := errors.AsType[*uart.Refusal](err); ok {
		err = refusedError{refusal}
	}
	return p.requestError(verb, err)
}

// refusedError is a refusal in the words of a Port, whose errors name the request themselves.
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

// requestError returns the error of a request, for the program.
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
