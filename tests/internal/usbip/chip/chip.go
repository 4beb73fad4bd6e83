// Package chip decodes the control transfers that a driver sends to a USB serial chip. Tests use it to see the
// line settings, DTR, RTS and break at the device, rather than as the driver reports them.
//
// The package contains only decoders, and does no I/O.
//
// References: USB CDC PSTN subclass 1.2, section 6.3; Silicon Labs AN571
// (CP210x); FTDI's request codes are those of Linux's
// drivers/usb/serial/ftdi_sio.h.
package chip

import (
	"encoding/binary"

	"github.com/serialspan/serialspan/bridge/line"
)

// Setup is the setup packet of a control transfer.
type Setup struct {
	RequestType uint8 // bit 0x80 is set for device-to-host transfers
	Request     uint8
	Value       uint16
	Index       uint16
	Length      uint16
}

// ParseSetup reads the 8 bytes of a setup packet.
func ParseSetup(b [8]byte) Setup {
	return Setup{
		RequestType: b[0], Request: b[1],
		Value: binary.LittleEndian.Uint16(b[2:]), Index: binary.LittleEndian.Uint16(b[4:]), Length: binary.LittleEndian.Uint16(b[6:]),
	}
}

// IsConfiguration reports whether s is SET_CONFIGURATION (USB 2.0, section 9.4.7), after which the host binds its
// driver.
func (s Setup) IsConfiguration() bool { return s.RequestType == 0 && s.Request == 9 }

// IsStandard reports whether s is a standard USB request, rather than a class or vendor request.
func (s Setup) IsStandard() bool { return s.RequestType&0x60 == 0 }

// ToHost reports whether the transfer reads from the device.
func (s Setup) ToHost() bool { return s.RequestType&0x80 != 0 }

// State holds the settings that the driver has sent to a chip. The zero value is a chip that was just plugged in.
type State struct {
	Line  line.Settings
	Modem line.ModemLines // active outputs (DTR and RTS)
	Break bool
}

// Decode returns the state after a host-to-device control transfer. Unrelated transfers leave it unchanged.
type Decode func(s State, setup Setup, data []byte) State

func (s State) withModem(of line.ModemLines, on bool) State {
	s.Modem &^= of
	if on {
		s.Modem |= of
	}
	return s
}

func stopBits(code byte) line.StopBits {
	return [...]line.StopBits{line.StopOne, line.StopOneAndHalf, line.StopTwo}[min(code, 2)]
}

// CDC requests of a control interface (USB CDC PSTN 1.2, table 13).
const (
	acmInterface           = 0x21 // request type: class, interface, to the device
	acmSetLineCoding       = 0x20
	acmSetControlLineState = 0x22
	acmSendBreak           = 0x23
)

// ACM decodes requests to a CDC-ACM device.
func ACM(s State, setup Setup, data []byte) State {
	if setup.RequestType != acmInterface {
		return s
	}
	switch setup.Request {
	case acmSetLineCoding:
		if len(data) >= 7 {
			s.Line.Baud = binary.LittleEndian.Uint32(data)
			s.Line.StopBits, s.Line.Parity, s.Line.DataBits = stopBits(data[4]), line.Parity(data[5]), data[6]
		}
	case acmSetControlLineState:
		s = s.withModem(line.DTR, setup.Value&1 != 0).withModem(line.RTS, setup.Value&2 != 0)
	case acmSendBreak:
		s.Break = setup.Value != 0 // duration in ms; 0xffff holds the break until 0 is sent
	}
	return s
}

// CP210x requests (AN571, section 5).
const (
	cp210xInterface   = 0x41 // request type: vendor, interface, to the device
	cp210xSetLineCtl  = 0x03
	cp210xSetBreak    = 0x05
	cp210xSetMHS      = 0x07
	cp210xSetFlow     = 0x13
	cp210xSetBaudRate = 0x1e
)

// CP210x decodes requests to the chips CP2101 to CP2109.
func CP210x(s State, setup Setup, data []byte) State {
	if setup.RequestType != cp210xInterface {
		return s
	}

	v := setup.Value
	switch setup.Request {
	case cp210xSetLineCtl:
		s.Line.StopBits, s.Line.Parity, s.Line.DataBits = stopBits(byte(v&0xf)), line.Parity(v>>4&0xf), byte(v>>8)
	case cp210xSetBreak:
		s.Break = v != 0
	case cp210xSetMHS: // bits 8 and 9 are the write mask for bits 0 and 1
		if v&0x100 != 0 {
			s = s.withModem(line.DTR, v&1 != 0)
		}
		if v&0x200 != 0 {
			s = s.withModem(line.RTS, v&2 != 0)
		}
	case cp210xSetFlow:
		if len(data) >= 8 {
			s = cp210xFlow(s, binary.LittleEndian.Uint32(data), binary.LittleEndian.Uint32(data[4:]))
		}
	case cp210xSetBaudRate:
		if len(data) >= 4 {
			s.Line.Baud = binary.LittleEndian.Uint32(data)
		}
	}
	return s
}

// cp210xFlow decodes ulControlHandshake and ulFlowReplace (AN571, tables 10 and 11), which also set DTR and RTS.
func cp210xFlow(s State, handshake, replace uint32) State {
	s = s.withModem(line.DTR, handshake&3 == 1)
	if rts := replace >> 6 & 3; rts != 2 { // 2 means that the chip controls RTS
		s = s.withModem(line.RTS, rts == 1)
	}
	s.Line.Flow = line.FlowNone
	if handshake&8 != 0 { // CTS handshaking, which can be on even if RTS is held off
		s.Line.Flow = line.FlowRTSCTS
	}
	if replace&3 != 0 { // auto transmit, auto receive
		s.Line.Flow = line.FlowXONXOFF
	}
	return s
}

// FTDI requests (ftdi_sio.h).
const (
	ftdiOut         = 0x40 // request type: vendor, device, to the device
	ftdiSetModem    = 1
	ftdiSetFlow     = 2
	ftdiSetBaudRate = 3
	ftdiSetData     = 4
)

// FTDI decodes requests to an FT232B, which has a 3 MHz baud rate clock.
func FTDI(s State, setup Setup, _ []byte) State {
	if setup.RequestType != ftdiOut {
		return s
	}

	v := setup.Value
	switch setup.Request {
	case ftdiSetModem: // bits 8 and 9 are the write mask for bits 0 and 1
		if v&0x100 != 0 {
			s = s.withModem(line.DTR, v&1 != 0)
		}
		if v&0x200 != 0 {
			s = s.withModem(line.RTS, v&2 != 0)
		}
	case ftdiSetFlow:
		s.Line.Flow = line.FlowNone
		switch setup.Index >> 8 {
		case 1:
			s.Line.Flow = line.FlowRTSCTS
		case 4:
			s.Line.Flow = line.FlowXONXOFF
		}
	case ftdiSetBaudRate:
		s.Line.Baud = ftdiBaud(v, setup.Index)
	case ftdiSetData:
		s.Line.DataBits, s.Line.Parity, s.Line.StopBits = byte(v), line.Parity(v>>8&7), stopBits(byte(v>>11&3))
		s.Break = v&0x4000 != 0
	}
	return s
}

// ftdiBaud converts a divisor to a baud rate. The divisor has a 14-bit integer part and a 3-bit code for eighths.
// 0 and 1 are special, and mean 3 and 2 Mbit/s. If a standard rate has this divisor, that rate is returned instead
// of the exact one.
func ftdiBaud(value, index uint16) uint32 {
	eighths := [8]uint32{0, 4, 2, 1, 3, 5, 6, 7}[uint32(value>>14)|uint32(index&1)<<2]
	divisor := uint32(value&0x3fff)*8 + eighths
	switch divisor {
	case 0:
		return 3_000_000
	case 8:
		return 2_000_000
	}
	const clock = 24_000_000 // 3 MHz times 8, because divisor counts eighths
	exact := clock / divisor
	for _, usual := range []uint32{300, 1200, 2400, 4800, 9600, 19200, 38400, 57600, 115200, 230400, 250000, 460800, 921600} {
		if (clock+usual/2)/usual == divisor {
			return usual
		}
	}
	return exact
}
