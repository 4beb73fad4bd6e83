package rfc2217

import "github.com/serialspan/serialspan/bridge/line"

// command is the number of a client's COM-PORT command. The number of the server's response is 100
// higher (RFC 2217 section 3).
type command byte

const (
	commandSignature command = iota
	commandBaud
	commandDataSize
	commandParity
	commandStopSize
	commandControl
	commandLineState
	commandModemState
	commandSuspend
	commandResume
	commandLineMask
	commandModemMask
	commandPurge

	fromServer = 100
)

// ModemState is a set of the modem state bits of RFC 2217: four levels, and four bits that
// mark which of them have changed since the last notification.
type ModemState uint8

// The modem state bits. They are the same as in the modem status register of a 16550 UART.
const (
	ModemDeltaCTS ModemState = 1 << iota // CTS has changed
	ModemDeltaDSR
	ModemTrailingRI // RI went from on to off
	ModemDeltaCD
	ModemCTS
	ModemDSR
	ModemRI
	ModemCD
)

// modemState returns the levels of the input lines.
func modemState(lines line.ModemLines) ModemState {
	var s ModemState
	for _, l := range [...]struct {
		line line.ModemLines
		bit  ModemState
	}{{line.CTS, ModemCTS}, {line.DSR, ModemDSR}, {line.RI, ModemRI}, {line.DCD, ModemCD}} {
		if lines.Has(l.line) {
			s |= l.bit
		}
	}
	return s
}

// Purge selects the buffers to empty: bytes from the device (PurgeReceive), bytes to the device
// (PurgeTransmit), or both.
type Purge uint8

// The values of PURGE-DATA.
const (
	PurgeReceive  Purge = 1
	PurgeTransmit Purge = 2
	PurgeBoth     Purge = PurgeReceive | PurgeTransmit
)

// control is the value of SET-CONTROL.
type control byte

const (
	controlFlowQuery control = iota
	controlFlowNone
	controlFlowXONXOFF
	controlFlowRTSCTS
	controlBreakQuery
	controlBreakOn
	controlBreakOff
	controlDTRQuery
	controlDTROn
	controlDTROff
	controlRTSQuery
	controlRTSOn
	controlRTSOff
	controlInFlowQuery
	controlInFlowNone
	controlInFlowXONXOFF
	controlInFlowHardware
	controlFlowDCD
	controlInFlowDTR
	controlFlowDSR
)

// These tables map the constants of package line to the values of SET-PARITY, SET-STOPSIZE and
// SET-CONTROL (flow control).
var (
	parities  = [...]byte{line.ParityNone: 1, line.ParityOdd: 2, line.ParityEven: 3, line.ParityMark: 4, line.ParitySpace: 5}
	stopSizes = [...]byte{line.StopOne: 1, line.StopTwo: 2, line.StopOneAndHalf: 3}
	flows     = [...]control{line.FlowNone: controlFlowNone, line.FlowXONXOFF: controlFlowXONXOFF, line.FlowRTSCTS: controlFlowRTSCTS}
	inFlows   = [...]control{line.FlowNone: controlInFlowNone, line.FlowXONXOFF: controlInFlowXONXOFF, line.FlowRTSCTS: controlInFlowHardware}
)

// ciscoBauds maps the one-byte SET-BAUDRATE codes of Cisco IOS to baud rates. Unused codes map to 0.
var ciscoBauds = [...]uint32{
	3: 300, 4: 600, 5: 1200, 6: 2400, 7: 4800, 8: 9600, 10: 19200, 12: 38400, 13: 57600, 14: 115200, 15: 230400,
}

// ciscoBaud returns the baud rate of a Cisco code, or 0 if the code is unknown.
func ciscoBaud(code byte) uint32 {
	if int(code) < len(ciscoBauds) {
		return ciscoBauds[code]
	}
	return 0
}

// ciscoCode returns the Cisco code of a baud rate, or 0 if the rate has none.
func ciscoCode(baud uint32) byte {
	for code, b := range ciscoBauds {
		if b == baud && b != 0 {
			return byte(code)
		}
	}
	return 0
}
