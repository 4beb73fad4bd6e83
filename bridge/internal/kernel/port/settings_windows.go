package port

import (
	"context"
	"fmt"
	"time"
	"unsafe"

	"golang.org/x/sys/windows"

	"github.com/serialspan/serialspan/bridge/internal/kernel/port/wincom"
	"github.com/serialspan/serialspan/bridge/line"
)

// inputsPoll is how often WatchModem reads the inputs.
const inputsPoll = 100 * time.Millisecond

// SetLine changes the line settings immediately. Queued bytes are not lost, but may be sent with the new
// settings. Call Drain first to prevent that. The driver may refuse some or all settings, so use Line to
// get those in force.
func (p *Port) SetLine(s line.Settings) error {
	if err := s.Check(); err != nil {
		return fmt.Errorf("configure port %q: %w", p.path, err)
	}

	p.setMu.Lock()
	defer p.setMu.Unlock()
	return p.failed("set", p.control(func(h windows.Handle) error {
		refused := setState(h, wincom.StateOf(s, p.outputs))
		if refused != nil {
			p.log.Debug("line settings are refused by the driver", "path", p.path, "err", refused)
			if err := windows.ClearCommError(h, new(uint32), new(windows.ComStat)); err != nil {
				return err
			}
			// The last program may have left flags that change or drop bytes.
			_ = setState(h, wincom.StateOf(lineOf(h), p.outputs))
		}

		p.line = lineOf(h)
		if p.line.IsZero() && refused == nil { // the driver accepts settings, but does not report them
			p.line = s
		}
		return nil
	}))
}

func setState(h windows.Handle, s wincom.State) error {
	return windows.SetCommState(h, &windows.DCB{
		DCBlength: uint32(unsafe.Sizeof(windows.DCB{})), BaudRate: s.Baud, Flags: s.Flags, ByteSize: s.DataBits, Parity: s.Parity, StopBits: s.StopBits,
		XonChar: 0x11, XoffChar: 0x13, XonLim: 2048, XoffLim: 512,
	})
}

// lineOf returns the settings that the driver reports; the zero value if it reports none.
func lineOf(h windows.Handle) line.Settings {
	dcb := windows.DCB{DCBlength: uint32(unsafe.Sizeof(windows.DCB{}))}
	if windows.GetCommState(h, &dcb) != nil {
		return line.Settings{}
	}
	return wincom.State{Baud: dcb.BaudRate, Flags: dcb.Flags, DataBits: dcb.ByteSize, Parity: dcb.Parity, StopBits: dcb.StopBits}.Line()
}

// Line returns the settings in force, as the driver reported them after the last change.
func (p *Port) Line() line.Settings {
	p.setMu.Lock()
	defer p.setMu.Unlock()
	return p.line
}

// SetModem sets the outputs in the mask (DTR, RTS) to their state in on. They change one after the
// other, in the order of wincom.Steps. With RTS/CTS flow control, the driver controls RTS. Errors:
// ErrNoModemLines, ErrGone, ErrClosed.
func (p *Port) SetModem(mask, on line.ModemLines) error {
	functions := map[line.ModemLines][2]uint32{line.DTR: {windows.CLRDTR, windows.SETDTR}, line.RTS: {windows.CLRRTS, windows.SETRTS}}
	p.setMu.Lock()
	defer p.setMu.Unlock()
	mask &= line.ModemOutputs
	wanted := p.outputs&^mask | on&mask

	return p.modem(func(h windows.Handle) error {
		for _, output := range wincom.Steps(wanted^mask, wanted) { // set every output in the mask, regardless of p.outputs
			function := functions[output][0]
			if wanted.Has(output) {
				function = functions[output][1]
			}
			if output != line.RTS || p.line.Flow != line.FlowRTSCTS {
				if err := windows.EscapeCommFunction(h, function); err != nil {
					return err
				}
			}
			p.outputs = p.outputs&^output | wanted&output
		}
		return nil
	})
}

// Modem returns the modem lines that are on. Errors: ErrNoModemLines, ErrGone, ErrClosed.
func (p *Port) Modem() (line.ModemLines, error) {
	defer p.modemRead.Store(true)
	return p.readModem()
}

func (p *Port) readModem() (line.ModemLines, error) {
	var status uint32
	if err := p.modem(func(h windows.Handle) error { return windows.GetCommModemStatus(h, &status) }); err != nil {
		return 0, err
	}
	p.setMu.Lock()
	defer p.setMu.Unlock()
	return p.outputs | wincom.Inputs(status), nil
}

func (p *Port) modem(f func(h windows.Handle) error) error {
	if err := p.control(f); err != nil {
		return p.failed("modem lines of", fmt.Errorf("%w (%v)", ErrNoModemLines, err))
	}
	return nil
}

// WatchModem calls changed with the modem lines that are on, first immediately and then after each
// change. It polls the lines every 100 ms. It blocks until ctx is done or the port is closed, and then
// returns nil. After a call of Modem, the next poll is reported even without a change. Errors:
// ErrNoModemLines, ErrGone.
func (p *Port) WatchModem(ctx context.Context, changed func(on line.ModemLines)) error {
	ticker := time.NewTicker(inputsPoll)
	defer ticker.Stop()

	p.modemRead.Store(true)
	var on line.ModemLines
	for {
		wasRead := p.modemRead.Swap(false)
		now, err := p.readModem()
		if err != nil {
			return ignoreClosed(err)
		}
		if now != on || wasRead {
			on = now
			changed(on)
		}

		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		case <-p.closing:
			return nil
		}
	}
}

// SetBreak begins (on) or ends (off) a break. Errors: ErrGone, ErrClosed.
func (p *Port) SetBreak(to line.Drive) error {
	switch to {
	case line.DriveOn:
		return p.failed("break", p.control(windows.SetCommBreak))
	case line.DriveOff:
		return p.failed("break", p.control(windows.ClearCommBreak))
	}
	return nil
}
