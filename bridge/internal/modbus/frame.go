package modbus

import "encoding/binary"

// Sizes of an RTU frame, in bytes.
const (
	minFrame = 4
	maxFrame = 256
	crcSize  = 2
)

// The exception codes that agents send themselves.
const (
	IllegalFunction = 0x01
	PathUnavailable = 0x0a // the gateway does not reach the bus
	NoAnswer        = 0x0b // the unit behind the gateway has not answered
)

const (
	broadcast    = 0    // the unit that means all units
	exceptionBit = 0x80 // in the function of an answer
	readDeviceID = 14   // the first byte of data of function 43
)

// Results of requestSize and answerSize that are no size.
const (
	sizeLater   = 0  // more bytes will tell
	sizeUnknown = -1 // only the CRC and silence tell
)

func crc(p []byte) uint16 {
	sum := uint16(0xffff)
	for _, b := range p {
		sum ^= uint16(b)
		for range 8 {
			sum = sum>>1 ^ 0xa001*(sum&1)
		}
	}
	return sum
}

// Seal appends the CRC to unit, function and data.
func Seal(p []byte) []byte { return binary.LittleEndian.AppendUint16(p, crc(p)) }

// IsFrame reports whether p has the size of an RTU frame and ends with its CRC.
func IsFrame(p []byte) bool { return len(p) >= minFrame && len(p) <= maxFrame && crc(p) == 0 }

// IsBroadcast reports whether a request is for all units, and so gets no answer.
func IsBroadcast(request []byte) bool { return request[0] == broadcast }

// IsRead reports whether a request changes nothing in its unit. A request with surplus bytes is
// no read: a unit might take them for a second request.
func IsRead(request []byte) bool {
	switch request[1] {
	case 1, 2, 3, 4, 7, 11, 12, 17, 20, 24, 43:
		return requestSize(request) == len(request)
	}
	return false
}

// Exception returns the answer that refuses a request with this code.
func Exception(request []byte, code byte) []byte {
	return Seal([]byte{request[0], request[1] | exceptionBit, code})
}

// requestSize returns the size of the request that p begins with.
func requestSize(p []byte) int {
	if len(p) < minFrame {
		return sizeLater
	}
	switch p[1] {
	case 7, 11, 12, 17:
		return 4
	case 24:
		return 6
	case 1, 2, 3, 4, 5, 6:
		return 8
	case 22:
		return 10
	case 20, 21:
		return counted(p, 2)
	case 15, 16:
		return counted(p, 6)
	case 23:
		return counted(p, 10)
	case 43:
		if p[2] == readDeviceID {
			return 7
		}
	}
	return sizeUnknown
}

// answerSize returns the size of the answer that p begins with.
func answerSize(p []byte) int {
	if len(p) < minFrame {
		return sizeLater
	}
	if p[1]&exceptionBit != 0 {
		return 5
	}
	switch p[1] {
	case 7:
		return 5
	case 5, 6, 11, 15, 16:
		return 8
	case 22:
		return 10
	case 1, 2, 3, 4, 12, 17, 20, 21, 23:
		return counted(p, 2)
	case 24:
		return counted(p, 3)
	}
	return sizeUnknown
}

// counted returns the size of a frame whose byte at this offset counts the data after it.
func counted(p []byte, offset int) int {
	if len(p) <= offset {
		return sizeLater
	}
	return offset + 1 + int(p[offset]) + crcSize
}

// mayAnswer reports whether p, of at least minFrame bytes, begins as an answer to the request does.
func mayAnswer(request, p []byte) bool {
	function := request[1]
	switch {
	case p[0] != request[0]:
		return false
	case p[1] != function:
		return p[1] == function|exceptionBit
	case requestSize(request) != len(request):
		return true
	}
	switch function {
	case 1, 2:
		return int(p[2]) == (word(request, 4)+7)/8
	case 3, 4, 23:
		return int(p[2]) == 2*word(request, 4)
	case 5, 6, 15, 16, 22:
		return word(p, 2) == word(request, 2) // the address
	}
	return true
}

func word(p []byte, offset int) int { return int(binary.BigEndian.Uint16(p[offset:])) }
