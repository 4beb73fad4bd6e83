package programtest

import (
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

func silentDevice(lab.UARTEvent) []byte { return nil }

// answeringDevice returns a device with fixed responses. If the line settings are wrong, it corrupts the last byte
// of the response, so that the program fails without waiting for a timeout.
func answeringDevice(settings string, answers map[string]string) func(lab.UARTEvent) []byte {
	heard := ""
	return func(e lab.UARTEvent) []byte {
		heard += e.Bytes
		answer := []byte(answers[heard])
		if len(answer) == 0 {
			return nil
		}
		if heard = ""; e.Line.String() != settings {
			answer[len(answer)-1] ^= 0xff
		}
		return answer
	}
}

// modbusSlave simulates unit 1, whose first holding register contains 4242.
func modbusSlave() func(lab.UARTEvent) []byte {
	return answeringDevice("19200e81", map[string]string{"\x01\x03\x00\x00\x00\x01\x84\x0a": "\x01\x03\x02\x10\x92\x34\x29"})
}

// STK500 commands (AVR061). Each ends with a space.
const (
	stkSignature = "\x75 "
	stkLeave     = "\x51 "
)

// arduinoLoader simulates an Arduino Uno. It enters its boot loader when DTR is asserted, and leaves it on
// command.
func arduinoLoader() func(lab.UARTEvent) []byte {
	lengths := map[byte]int{0x41: 3, 0x42: 22, 0x45: 7, 0x55: 4, 0x56: 6} // lengths of the commands that take arguments
	results := map[byte]string{0x41: "\x04", 0x56: "\x00", stkSignature[0]: "\x1e\x95\x0f"}
	inLoader, heard := false, ""
	return func(e lab.UARTEvent) (answer []byte) {
		if e.Changed&e.Modem&line.DTR != 0 {
			inLoader, heard = true, ""
		}
		if e.Bytes != "" && (!inLoader || e.Line.String() != "115200n81") {
			return []byte("?") // the sketch responds instead of the boot loader
		}
		for heard += e.Bytes; heard != "" && len(heard) >= max(2, lengths[heard[0]]); {
			answer = append(answer, "\x14"+results[heard[0]]+"\x10"...)
			inLoader = heard[0] != stkLeave[0]
			heard = heard[max(2, lengths[heard[0]]):]
		}
		return answer
	}
}
