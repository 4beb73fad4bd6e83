package wincom

import "github.com/serialspan/serialspan/bridge/line"

// State holds the fields of a DCB (winbase.h) that depend on the line settings and the outputs.
type State struct {
	Baud, Flags                uint32
	DataBits, Parity, StopBits uint8 // Parity and StopBits have the same values as in package line
}

// Bits of State.Flags. All other bits stay off, so no byte is replaced or dropped, DSR does not control
// the flow, and a line error does not abort a read.
const (
	binary       = 0x0001
	outputByCTS  = 0x0004
	dtrOn        = 0x0010
	sendAfterOff = 0x0080 // keep sending after we have sent XOFF, as Unix does
	outputByXON  = 0x0100
	inputByXON   = 0x0200
	rtsOn        = 0x1000
	rtsHandshake = 0x2000
)

// StateOf returns the State for the given settings. It includes the outputs, since SetCommState sets
// them again.
func StateOf(s line.Settings, outputs line.ModemLines) State {
	state := State{Baud: s.Baud, Flags: binary | sendAfterOff, DataBits: s.DataBits, Parity: uint8(s.Parity), StopBits: uint8(s.StopBits)}
	if outputs.Has(line.DTR) {
		state.Flags |= dtrOn
	}
	if s.Flow == line.FlowRTSCTS {
		state.Flags |= outputByCTS | rtsHandshake
	} else if outputs.Has(line.RTS) {
		state.Flags |= rtsOn
	}
	if s.Flow == line.FlowXONXOFF {
		state.Flags |= outputByXON | inputByXON
	}
	return state
}

// Line returns the line settings of a state, or the zero value if the driver has reported invalid settings.
func (state State) Line() line.Settings {
	s := line.Settings{Baud: state.Baud, DataBits: state.DataBits, Parity: line.Parity(state.Parity), StopBits: line.StopBits(state.StopBits)}
	switch {
	case state.Flags&outputByCTS != 0:
		s.Flow = line.FlowRTSCTS
	case state.Flags&outputByXON != 0:
		s.Flow = line.FlowXONXOFF
	}
	if s.Check() != nil {
		return line.Settings{}
	}
	return s
}

// Steps returns the order in which to set the outputs, to change them from one state to another.
//
// ESP boards are reset while only RTS is on, so no step passes through that state. DTR is always set last,
// because usbser.sys sends a change of RTS only with the next setting of DTR.
func Steps(from, to line.ModemLines) []line.ModemLines {
	switch changed := from ^ to; {
	case changed.Has(line.DTR|line.RTS) && to.Has(line.DTR):
		return []line.ModemLines{line.DTR, line.RTS, line.DTR}
	case changed.Has(line.RTS):
		return []line.ModemLines{line.RTS, line.DTR}
	}
	return []line.ModemLines{line.DTR}
}

// Inputs returns the modem lines in the result of GetCommModemStatus.
func Inputs(status uint32) (on line.ModemLines) {
	for i, input := range [...]line.ModemLines{line.CTS, line.DSR, line.RI, line.DCD} {
		if status&(0x10<<i) != 0 {
			on |= input
		}
	}
	return on
}
