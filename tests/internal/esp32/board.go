// Package esp32 simulates an ESP32 development board, and plays the manual's recipe for flashing it.
package esp32

import (
	"bytes"
	"compress/zlib"
	"crypto/md5"
	"encoding/binary"
	"io"
	"strings"
	"testing"

	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/tests/internal/lab"
)

// NewBoard returns the serial port of a new board.
func NewBoard(t *testing.T) *lab.UART { return lab.NewUART(t, 0, (&board{baud: 115200}).see) }

// board simulates a development board. It is held in reset while only RTS is on, and enters its bootloader if only
// DTR is on right after that. Its firmware responds to any input with the first line of its flash. The bootloader
// implements just enough of Espressif's protocol for esptool to write one image.
type board struct {
	isInReset, isInBootloader bool
	baud                      uint32
	input, deflated, flash    []byte
	firmware                  []byte // flash content at the last boot
}

func (b *board) see(e lab.UARTEvent) (answer []byte) {
	switch {
	case e.Modem == line.RTS:
		b.isInReset = true
	case b.isInReset:
		*b = board{isInBootloader: e.Modem == line.DTR, baud: 115200, flash: b.flash, firmware: b.flash}
	case e.Bytes == "" || e.Line.Baud != b.baud:
	case !b.isInBootloader:
		answer, _, _ = bytes.Cut(b.firmware, []byte{0})
	default:
		frames := bytes.Split(append(b.input, e.Bytes...), []byte{slipEnd})
		b.input = frames[len(frames)-1]
		for _, frame := range frames[:len(frames)-1] {
			if request := []byte(slipDecoder.Replace(string(frame))); len(request) >= 8 {
				answer = append(answer, b.serve(request[1], request[8:])...)
			}
		}
	}
	return answer
}

// SLIP frames the bootloader's packets (RFC 1055).
const slipEnd = 0xc0

var (
	slipEncoder = strings.NewReplacer("\xc0", "\xdb\xdc", "\xdb", "\xdb\xdd")
	slipDecoder = strings.NewReplacer("\xdb\xdc", "\xc0", "\xdb\xdd", "\xdb")
)

// serve handles one bootloader command.
func (b *board) serve(command byte, data []byte) []byte {
	const (
		memoryEnd, sync, readRegister, changeBaud      = 0x06, 0x08, 0x0a, 0x0f
		flashBegin, flashData, flashHash, securityInfo = 0x10, 0x11, 0x13, 0x14
		uncompressedBegin, uncompressedData            = 0x02, 0x03
	)
	// The chip's magic number, the divider of its UART at 40 MHz, and the ID of a flash of 4 MB.
	registers := map[uint32]uint32{0x40001000: 0x00f01d83, 0x3ff40014: 347, 0x3ff42080: 0x1640ef}
	frame := func(packet []byte) []byte { return []byte("\xc0" + slipEncoder.Replace(string(packet)) + "\xc0") }
	reply := func(value uint32, body ...byte) []byte {
		return frame(append(binary.LittleEndian.AppendUint32([]byte{1, command, byte(len(body)), 0}, value), body...))
	}

	switch command {
	case sync:
		return bytes.Repeat(reply(1, 0, 0, 0, 0), 8)
	case securityInfo:
		return reply(0, 1, 5, 0, 0) // unsupported on this chip
	case readRegister:
		return reply(registers[binary.LittleEndian.Uint32(data)], 0, 0, 0, 0)
	case memoryEnd: // esptool's stub loader starts and sends its greeting
		return append(reply(0, 0, 0, 0, 0), frame([]byte("OHAI"))...)
	case changeBaud:
		b.baud = binary.LittleEndian.Uint32(data)
	case uncompressedBegin:
		if size := binary.LittleEndian.Uint32(data); size > 0 { // esptool ends with an empty image
			b.deflated, b.flash = nil, nil
		}
	case uncompressedData:
		b.flash = append(b.flash, data[16:]...)
	case flashBegin:
		b.deflated = nil
	case flashData:
		b.deflated = append(b.deflated, data[16:]...)
	case flashHash:
		if image, err := zlib.NewReader(bytes.NewReader(b.deflated)); err == nil {
			b.flash, _ = io.ReadAll(image) // the hash check catches a corrupt image
		}
		hash := md5.Sum(b.flash)
		return reply(0, append(hash[:], 0, 0)...)
	}
	return reply(0, 0, 0, 0, 0)
}
