package modbus

import (
	"encoding/binary"
	"fmt"
	"slices"
)

// tcpHeader is the size of transaction, protocol and length.
const tcpHeader = 6

// ParseTCP reads the Modbus TCP request that p begins with. It returns the request as a new RTU
// frame, and its size in p. Size 0 without an error: p has no whole request yet. After an error
// the rest of the connection is useless.
func ParseTCP(p []byte) (transaction uint16, request []byte, size int, err error) {
	if len(p) < tcpHeader {
		return 0, nil, 0, nil
	}
	length := word(p, 4)
	if word(p, 2) != 0 || length+crcSize < minFrame || length+crcSize > maxFrame {
		return 0, nil, 0, fmt.Errorf("% x is no header of Modbus TCP", p[:tcpHeader])
	}
	if size = tcpHeader + length; len(p) < size {
		return 0, nil, 0, nil
	}
	return binary.BigEndian.Uint16(p), Seal(slices.Clone(p[tcpHeader:size])), size, nil
}

// TCP returns an RTU frame in the form of Modbus TCP.
func TCP(transaction uint16, frame []byte) []byte {
	body := frame[:len(frame)-crcSize]
	p := binary.BigEndian.AppendUint16(make([]byte, 0, tcpHeader+len(body)), transaction)
	return append(binary.BigEndian.AppendUint32(p, uint32(len(body))), body...)
}
