package rfc2217

import (
	"encoding/binary"

	"github.com/serialspan/serialspan/bridge/line"
)

// sendSetting sends the value in force that the SET command c is about. For SET-CONTROL that is
// flow control.
func (m *Machine) sendSetting(c command) {
	s := m.state.Line
	switch c {
	case commandBaud:
		if m.cisco {
			m.sendCommand(c, ciscoCode(s.Baud))
		} else {
			m.sendCommand(c, binary.BigEndian.AppendUint32(nil, s.Baud)...)
		}
	case commandDataSize:
		m.sendCommand(c, s.DataBits)
	case commandParity:
		m.sendCommand(c, parities[s.Parity])
	case commandStopSize:
		m.sendCommand(c, stopSizes[s.StopBits])
	case commandControl:
		m.sendCommand(c, byte(flows[s.Flow]))
	}
}

func (m *Machine) sendBreakState() {
	if m.state.Break {
		m.sendCommand(commandControl, byte(controlBreakOn))
	} else {
		m.sendCommand(commandControl, byte(controlBreakOff))
	}
}

func (m *Machine) sendOutputState(output line.ModemLines) {
	value := controlDTROn
	if output == line.RTS {
		value = controlRTSOn
	}
	if !m.state.Outputs.Has(output) {
		value++
	}
	m.sendCommand(commandControl, byte(value))
}

// Correct sets the real state of the port. Call it if that is not what Grant has promised,
// or if somebody else has changed it. The client is notified of each value that differs
// from what it was last told. It may have asked for something else meanwhile; then call
// Correct again.
func (m *Machine) Correct(actual State) {
	before := m.state
	m.state = actual
	if actual.Line.Check() != nil {
		m.state.Line = before.Line
	}
	if !m.active {
		return
	}
	was, is := before.Line, m.state.Line
	for _, field := range [...]struct {
		differs bool
		command command
	}{
		{was.Baud != is.Baud, commandBaud},
		{was.DataBits != is.DataBits, commandDataSize},
		{was.Parity != is.Parity, commandParity},
		{was.StopBits != is.StopBits, commandStopSize},
		{was.Flow != is.Flow, commandControl},
	} {
		if field.differs {
			m.sendSetting(field.command)
		}
	}
	if before.Break != m.state.Break {
		m.sendBreakState()
	}
	for _, output := range [...]line.ModemLines{line.DTR, line.RTS} {
		if (before.Outputs^m.state.Outputs)&output != 0 {
			m.sendOutputState(output)
		}
	}
}

// Modem sets which modem inputs are on; it ignores outputs in lines. It notifies the client
// if one of the bits in the client's mask has changed. These are the levels, and the bits
// that mark a change. The notification has only bits of the mask.
func (m *Machine) Modem(lines line.ModemLines) {
	before, now := m.modem, modemState(lines)
	changed := (before ^ now) & (ModemCTS | ModemDSR | ModemRI | ModemCD)
	marks := changed >> 4
	if now&ModemRI != 0 {
		marks &^= ModemTrailingRI
	}
	m.modemLines = lines
	m.modem = now | marks | before&^(ModemCTS|ModemDSR|ModemRI|ModemCD)
	if m.active && (changed|marks)&m.modemMask != 0 {
		m.sendModemState(m.modemMask)
	}
}

// sendModemState sends the bits of the modem state that are in mask, and clears those that mark
// a change. A client that asks for the state gets all bits.
func (m *Machine) sendModemState(mask ModemState) {
	m.sendCommand(commandModemState, byte(m.modem&mask))
	m.modem = modemState(m.modemLines)
}

// Outputs sets the state of the outputs in mask, which must be those that the client has
// not set. It does not notify the client: pyserial would take a SET-CONTROL for the answer
// to its own request, and give up if the values differ.
func (m *Machine) Outputs(mask, on line.ModemLines) {
	mask &= line.ModemOutputs
	m.state.Outputs = m.state.Outputs&^mask | on&mask
}

// SetLine sets the line settings that somebody else has put in force. Like Outputs it does not notify
// the client. Zero settings change nothing.
func (m *Machine) SetLine(s line.Settings) {
	if !s.IsZero() {
		m.state.Line = s
	}
}
