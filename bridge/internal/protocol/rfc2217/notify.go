package rfc2217

import (
	"encoding/binary"

	"github.com/serialspan/serialspan/bridge/line"
)

// sendSetting sends the current value of the setting that the SET command c controls. For SET-CONTROL,
// it sends the flow control setting.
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

// Correct sets the actual state of the port. Call it if the state differs from what Grant returned, or
// if another user has changed it. The client is notified of each value that differs from the one last
// reported. If the client has requested another change in the meantime, call Correct again.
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

// Modem sets which modem inputs are on, and ignores any outputs in lines. It notifies the client if a
// changed level or a newly set change bit is in the client's mask. The notification contains only the
// bits in that mask.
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

// sendModemState sends the bits of the modem state that are in mask, and then clears the change bits.
// When the client polls the state, mask has all bits set.
func (m *Machine) sendModemState(mask ModemState) {
	m.sendCommand(commandModemState, byte(m.modem&mask))
	m.modem = modemState(m.modemLines)
}

// Outputs records the levels of the outputs in mask, which must not include outputs that the client has
// set. It does not notify the client, because pyserial would mistake a SET-CONTROL for the response to
// its own request, and fail if the values differ.
func (m *Machine) Outputs(mask, on line.ModemLines) {
	mask &= line.ModemOutputs
	m.state.Outputs = m.state.Outputs&^mask | on&mask
}

// SetLine records line settings that another user of the device has applied. Like Outputs, it does not
// notify the client. It ignores zero settings.
func (m *Machine) SetLine(s line.Settings) {
	if !s.IsZero() {
		m.state.Line = s
	}
}
