package modbus

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"slices"
)

// Sizes of an RTU frame, in bytes.
const (
	minFrame = 4
	maxFrame = 256
	crcSize  = 2
)

// The exception codes that agents send themselves.
const (
	IllegalFunction = 0x01
	PathUnavailable = 0x0a // the gateway cannot reach the bus
	NoAnswer        = 0x0b // the unit behind the gateway did not respond
)

const (
	broadcast = 0 // the address of all units
	// directUnit addresses a Modbus TCP server itself, as does unit 0 (Messaging on TCP/IP Implementation Guide
	// V1.0b, section 4.4.1.2).
	directUnit   = 255
	acknowledge  = 5    // exception codes from this one upwards say nothing about the request itself
	exceptionBit = 0x80 // set in the function code of an exception response
	readDeviceID = 14   // the first data byte of function 43 for "read device identification"
)

// Special results of requestSize and responseSize.
const (
	sizeIncomplete = 0  // more bytes are needed to determine the size
	sizeUnknown    = -1 // the size can only be found from the CRC and the silence after the frame
)

func crc(p []byte) uint16 {
	sum := uint16(0xffff)
	for _, b := range p {
		sum = crcAfter(sum, b)
	}
	return sum
}

func crcAfter(sum uint16, b byte) uint16 {
	sum ^= uint16(b)
	for range 8 {
		sum = sum>>1 ^ 0xa001*(sum&1)
	}
	return sum
}

// Seal appends the CRC to p, which holds the unit, the function code and the data.
func Seal(p []byte) []byte { return binary.LittleEndian.AppendUint16(p, crc(p)) }

// IsFrame reports whether p has the size of an RTU frame and ends with its CRC.
func IsFrame(p []byte) bool { return len(p) >= minFrame && len(p) <= maxFrame && crc(p) == 0 }

// ContainsFrame reports whether a request or response with a known function and a valid CRC starts anywhere in p.
func ContainsFrame(p []byte) bool {
	for ; len(p) >= minFrame; p = p[1:] {
		for _, size := range [...]int{requestSize(p), responseSize(p)} {
			if size >= minFrame && size <= len(p) && IsFrame(p[:size]) {
				return true
			}
		}
	}
	return false
}

// Exception returns the exception response with the given code for a request.
func Exception(request []byte, code byte) []byte {
	return Seal([]byte{request[0], request[1] | exceptionBit, code})
}

// requestSize returns the size of the request that p begins with.
func requestSize(p []byte) int {
	if len(p) < minFrame {
		return sizeIncomplete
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
		return countedSize(p, 2)
	case 15, 16:
		return countedSize(p, 6)
	case 23:
		return countedSize(p, 10)
	case 43:
		if p[2] == readDeviceID {
			return 7
		}
	}
	return sizeUnknown
}

// responseSize returns the size of the response that p begins with.
func responseSize(p []byte) int {
	if len(p) < minFrame {
		return sizeIncomplete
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
		return countedSize(p, 2)
	case 24:
		return countedSize(p, 3)
	case 43:
		if p[2] == readDeviceID {
			return deviceIDSize(p)
		}
	}
	return sizeUnknown
}

// countedSize returns the size of a frame that has a byte count at offset, followed by that many data bytes.
func countedSize(p []byte, offset int) int {
	if len(p) <= offset {
		return sizeIncomplete
	}
	return offset + 1 + int(p[offset]) + crcSize
}

// deviceIDSize returns the size of a response to function 43/14, which lists objects with their lengths.
func deviceIDSize(p []byte) int {
	const head = 8 // the last byte of the header is the number of objects
	if len(p) < head {
		return sizeIncomplete
	}
	size := head
	for range p[head-1] {
		if len(p) < size+2 {
			return sizeIncomplete
		}
		size += 2 + int(p[size+1])
	}
	return size + crcSize
}

// ExpectedResponseSize returns the size in bytes of the normal response to a request. If the request does not
// determine that size, it returns the maximum frame size.
func ExpectedResponseSize(request []byte) int {
	if requestSize(request) == len(request) {
		switch request[1] {
		case 1, 2, 3, 4, 23:
			return min(3+byteCount(request)+crcSize, maxFrame)
		case 5, 6, 7, 11, 15, 16, 22:
			return responseSize(request)
		}
	}
	return maxFrame
}

// byteCount returns the number of data bytes that a request with function 1 to 4 or 23 asks for.
func byteCount(request []byte) int {
	if request[1] <= 2 {
		return (word(request, 4) + 7) / 8
	}
	return 2 * word(request, 4)
}

// BeginsWithRequest returns the size of the RTU request at the start of p. It returns 0 unless p begins with a
// complete request of a known function.
func BeginsWithRequest(p []byte) int {
	if size := requestSize(p); size > 0 && size <= len(p) && IsFrame(p[:size]) {
		return size
	}
	return 0
}

func word(p []byte, offset int) int { return int(binary.BigEndian.Uint16(p[offset:])) }

// Limits of function 20, read file record (application protocol, section 6.14).
const (
	fileReference = 6 // the reference type, which is the first byte of each sub-request
	filePart      = 7 // the size of a sub-request
	maxRecords    = 0x7c
)

// IsRead reports whether a request cannot change anything in any unit.
//
// Many units search their input for a valid frame, so they can find one embedded in a frame that they do not
// understand. A request with extra bytes is therefore not a read, and neither is a request whose data contains a
// write. Only function 20 has requests that are long enough to contain one.
func IsRead(request []byte) bool {
	if requestSize(request) != len(request) {
		return false
	}
	switch request[1] {
	case 1, 2, 3, 4, 7, 11, 12, 17, 24, 43:
		return true
	case 20:
		return isFileRead(request[3:len(request)-crcSize]) && !hidesWrite(request)
	}
	return false
}

// isFileRead reports whether the data of a function 20 request has the standard format.
func isFileRead(data []byte) bool {
	for part := range slices.Chunk(data, filePart) {
		if len(part) < filePart || part[0] != fileReference || word(part, 5) > maxRecords {
			return false
		}
	}
	return len(data) > 0
}

// hidesWrite reports whether a request contains, after its first byte, a frame that is not a standard read. A
// frame of an unknown function may have any size, so a harmless request can contain one by chance. The longer the
// request, the likelier that is. Such a request does not count as a read either.
func hidesWrite(request []byte) bool {
	for at := 1; at+minFrame <= len(request); at++ {
		p := request[at:]
		isRequestFunction := p[1] != 0 && p[1]&exceptionBit == 0
		switch size := BeginsWithRequest(p); {
		case size > 0 && !IsRead(p[:size]):
			return true
		case requestSize(p) == sizeUnknown && isRequestFunction && hasFrame(p):
			return true
		}
	}
	return false
}

// hasFrame reports whether p begins with a frame of any size.
func hasFrame(p []byte) bool {
	sum := crc(p[:minFrame-1])
	for _, b := range p[minFrame-1:] {
		sum = crcAfter(sum, b)
		if sum == 0 {
			return true
		}
	}
	return false
}

// match says how well a response matches a request.
type match uint8

const (
	noMatch      match = iota
	partialMatch       // unit and function match, but the byte count, the written value or its address differs
	exactMatch         // the expected response, or an exception
)

// isWildcardUnit reports whether a unit address can stand for any other address.
func isWildcardUnit(unit byte) bool { return unit == broadcast || unit == directUnit }

// mayRespondAs reports whether a request to the unit requested may get a response from the unit responding.
func mayRespondAs(requested, responding byte) bool {
	return requested == responding || isWildcardUnit(requested) || isWildcardUnit(responding)
}

func hasFunctionOf(request, response []byte) bool {
	return response[1]|exceptionBit == request[1]|exceptionBit
}

// isVendorFunction reports whether a function code is not defined by the standard.
func isVendorFunction(function byte) bool {
	return function != 8 && function != 43 && responseSize([]byte{0, function, 0, 0}) == sizeUnknown
}

// matchOf returns how well p matches a request. p must hold at least the first minFrame bytes of a response.
func matchOf(request, p []byte) match {
	function := request[1]
	switch {
	case !mayRespondAs(request[0], p[0]), !hasFunctionOf(request, p):
		return noMatch
	case p[1] != function, requestSize(request) != len(request):
		return exactMatch
	}

	switch function {
	case 1, 2, 3, 4, 23:
		if int(p[2]) != byteCount(request) {
			return partialMatch
		}
	case 5, 6, 15, 16, 22:
		n := min(len(p), ExpectedResponseSize(request)-crcSize)
		isMoved := hasOtherAddress(request, p)
		isChanged := !bytes.Equal(p[4:n], request[4:n])
		switch {
		case isMoved && isChanged:
			return noMatch
		case isMoved || isChanged:
			return partialMatch
		}
	}
	return exactMatch
}

// hasOtherAddress reports whether p confirms a write to a different address than the request has.
func hasOtherAddress(request, p []byte) bool {
	return slices.Contains([]byte{5, 6, 15, 16, 22}, p[1]) && p[1] == request[1] && word(p, 2) != word(request, 2)
}

// responseMayEqualRequest reports whether a valid response can be identical to the request, and so look like an
// echo.
func responseMayEqualRequest(request []byte) bool {
	switch request[1] {
	case 5, 6, 21, 22:
		return true
	}
	return requestSize(request) != len(request)
}

func isException(response []byte) bool { return response[1]&exceptionBit != 0 }

// tcpHeader is the combined size of the transaction, protocol and length fields.
const tcpHeader = 6

// ParseTCP parses the Modbus TCP request at the start of p. It returns the request as a newly allocated RTU frame,
// and the number of bytes that it occupies in p. A size of 0 without an error means that the request is still
// incomplete. After an error, the rest of the connection cannot be parsed.
func ParseTCP(p []byte) (transaction uint16, request []byte, size int, err error) {
	if len(p) < tcpHeader {
		return 0, nil, 0, nil
	}
	length := word(p, 4)
	if word(p, 2) != 0 || length+crcSize < minFrame || length+crcSize > maxFrame {
		return 0, nil, 0, fmt.Errorf("% x is not a Modbus TCP header", p[:tcpHeader])
	}
	size = tcpHeader + length
	if len(p) < size {
		return 0, nil, 0, nil
	}
	return binary.BigEndian.Uint16(p), Seal(slices.Clone(p[tcpHeader:size])), size, nil
}

// TCP converts an RTU frame to a Modbus TCP frame.
func TCP(transaction uint16, frame []byte) []byte {
	body := frame[:len(frame)-crcSize]
	p := binary.BigEndian.AppendUint16(make([]byte, 0, tcpHeader+len(body)), transaction)
	return append(binary.BigEndian.AppendUint32(p, uint32(len(body))), body...)
}

// SizeOfResponse returns the size of the response to a request, given its first bytes. The size is 0 if it depends on
// later bytes. isResponse is false if p is from a different unit, or has a different or an unknown function.
func SizeOfResponse(request, p []byte) (size int, isResponse bool) {
	isForeign := (len(p) > 0 && p[0] != request[0]) || (len(p) > 1 && p[1]&^exceptionBit != request[1])
	switch size = responseSize(p); {
	case isForeign, size == sizeUnknown, size > maxFrame, size == sizeIncomplete && len(p) >= maxFrame:
		return 0, false
	case size == sizeIncomplete:
		return 0, true
	}
	return size, true
}
