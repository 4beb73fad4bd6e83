package zigbeestick

import (
	"encoding/binary"
	"time"
)

// znp implements Z-Stack's serial interface, which has no acknowledgements or retransmissions. A frame is FE |
// data length | command (2) | data | XOR of the bytes after FE.
type znp struct {
	*board
	input []byte
}

const (
	znpStart = 0xfe

	sysPing        = 0x2101
	utilFindDevice = 0x2749
	afDataRequest  = 0x2401
	afIncomingMsg  = 0x4481
	znpResponse    = 0x4000 // added to a request's command ID to form the response's
)

func (z *znp) receive(p []byte) {
	for _, b := range p {
		if len(z.input) == 0 && b != znpStart {
			continue
		}
		z.input = append(z.input, b)
		if len(z.input) < 5 || len(z.input) < 5+int(z.input[1]) {
			continue
		}
		if xor(z.input[1:]) == 0 {
			z.request(binary.BigEndian.Uint16(z.input[2:]), z.input[4:len(z.input)-1])
		}
		z.input = nil
	}
}

func (z *znp) request(command uint16, data []byte) {
	switch command {
	case sysPing:
		z.send(command+znpResponse, []byte{0x79, 0x01}) // capability bitmap
	case utilFindDevice:
		z.send(command+znpResponse, make([]byte, 28)) // hosts learn from the size that structures are packed
	case afDataRequest:
		z.unlock(data)
		z.send(command+znpResponse, []byte{0})
	}
}

func (z *znp) hear(from packet) {
	const endpoint, quality = 1, 180
	data := binary.LittleEndian.AppendUint16([]byte{0, 0}, from.cluster) // group ID, cluster ID
	data = binary.LittleEndian.AppendUint16(data, from.address)
	data = append(data, endpoint, endpoint, 0, quality, 0)      // no broadcast, no security
	data = append(data, 0, 0, 0, 0, 0, byte(len(from.message))) // timestamp, sequence number, length
	z.send(afIncomingMsg, append(data, from.message...))
}

func (z *znp) send(command uint16, data []byte) {
	frame := append([]byte{znpStart, byte(len(data)), byte(command >> 8), byte(command)}, data...)
	z.output = append(append(z.output, frame...), xor(frame[1:]))
}

func (z *znp) work() time.Duration { return 0 }

func (z *znp) isIdle() bool { return true }

func xor(p []byte) (sum byte) {
	for _, b := range p {
		sum ^= b
	}
	return sum
}
