package modbus

import (
	"fmt"
	"strings"

	"github.com/serialspan/serialspan/mesh/problem"
)

// shownValues is the maximum number of values that a description lists.
const shownValues = 16

func functionName(function byte) string {
	name := map[byte]string{
		1: "read coils", 2: "read discrete inputs", 3: "read holding registers", 4: "read input registers",
		5: "write coil", 6: "write register", 7: "read exception status", 8: "diagnostics",
		11: "get event counter", 12: "get event log", 15: "write coils", 16: "write registers",
		17: "report server ID", 20: "read file record", 21: "write file record", 22: "mask write register",
		23: "read and write registers", 24: "read FIFO queue", 43: "encapsulated interface",
	}[function]
	if name == "" {
		return fmt.Sprintf("function %d", function)
	}
	return name
}

func exceptionName(code byte) string {
	name := map[byte]string{
		1: "illegal function", 2: "illegal data address", 3: "illegal data value", 4: "server device failure",
		5: "acknowledge", 6: "server device busy", 8: "memory parity error",
		PathUnavailable: "gateway path unavailable", NoAnswer: "gateway target failed to respond",
	}[code]
	return strings.TrimSpace(fmt.Sprintf("exception %02X %s", code, name))
}

// DescribeRequest returns a human-readable description of a request. Addresses count from 0, as on the wire.
func DescribeRequest(frame []byte) string {
	text, data := fmt.Sprintf("unit %d: %s", frame[0], functionName(frame[1])), frame[2:len(frame)-crcSize]
	if requestSize(frame) == len(frame) {
		switch frame[1] {
		case 1, 2, 3, 4:
			return fmt.Sprintf("%s, %d at %d", text, word(data, 2), word(data, 0))
		case 5, 15:
			return fmt.Sprintf("%s at %d:%s", text, word(data, 0), octets(data[2:]))
		case 6:
			return fmt.Sprintf("%s at %d:%s", text, word(data, 0), registers(data[2:]))
		case 16:
			return fmt.Sprintf("%s at %d:%s", text, word(data, 0), registers(data[5:]))
		}
	}
	return text + octets(data)
}

// DescribeResponse returns a human-readable description of a response, without the unit number.
func DescribeResponse(frame []byte) string {
	data := frame[2 : len(frame)-crcSize]
	if responseSize(frame) == len(frame) {
		switch frame[1] {
		case 1, 2:
			return "bits" + octets(data[1:])
		case 3, 4, 23:
			return "values" + registers(data[1:])
		case 5, 6, 15, 16, 22:
			return "written"
		}
		if frame[1]&exceptionBit != 0 {
			return exceptionName(data[0])
		}
	}
	return "data" + octets(data)
}

// Rejection says why a response was discarded. The zero value means that it was not.
type Rejection struct {
	Cause string // completes a sentence whose subject is the response
	Next  string // what the user should do
}

// IsZero reports whether r is the zero value.
func (r Rejection) IsZero() bool { return r == Rejection{} }

// String returns "cause; next step", or "" for the zero value.
func (r Rejection) String() string { return problem.Problem{Cause: r.Cause, Next: r.Next}.String() }

// describeMismatch explains why a response was rejected for a request.
func describeMismatch(request, response []byte) Rejection {
	switch {
	case !hasFunctionOf(request, response):
		return Rejection{
			Cause: "has a different function code",
			Next:  "disconnect the other masters or clients",
		}
	case response[0] != request[0]:
		return Rejection{
			Cause: fmt.Sprintf("has the address of unit %d, and may have come from that unit", response[0]),
			Next:  "poll that unit instead, and disconnect the other masters or clients",
		}
	case hasOtherAddress(request, response):
		return Rejection{
			Cause: "confirms a different address, and may belong to another write",
			Next:  "read the register to check it, and disconnect the other masters or clients",
		}
	}
	return Rejection{
		Cause: "has an unexpected size or value, and may belong to another request",
		Next:  "request the size that the unit returns",
	}
}

func registers(p []byte) string {
	return list(len(p)/2, func(i int) string { return fmt.Sprint(word(p, 2*i)) })
}

func octets(p []byte) string {
	return list(len(p), func(i int) string { return fmt.Sprintf("%02x", p[i]) })
}

// list formats up to shownValues of n values, with a space before each.
func list(n int, value func(i int) string) string {
	var text strings.Builder
	for i := range min(n, shownValues) {
		text.WriteString(" " + value(i))
	}
	if n > shownValues {
		fmt.Fprintf(&text, " and %d more", n-shownValues)
	}
	return text.String()
}
