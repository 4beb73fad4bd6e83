package session

import "time"

// MaxAnswerWithin is the longest time that a request waits in the owner's queue.
const MaxAnswerWithin = time.Minute

// In a session with Accept.Modbus, requests and answers are controls, and the owner ignores DATA.
const (
	// KindRequest, from the consumer: Frame is a request, and Number identifies it. The owner
	// sends it to the device within Millis from its arrival and before its clock shows
	// ClockMillis, or never. Replaces is the number of a request whose answer nobody waits for any
	// more; 0: none.
	KindRequest Kind = 13
	// KindAnswer, from the owner: the end of the request with this Number. Frame is the device's
	// answer; empty: there is none. Bits: AnswerUnsent. ClockMillis is the owner's clock now.
	KindAnswer Kind = 14
)

// AnswerUnsent is a bit of KindAnswer: the request has not reached the device, and never will.
const AnswerUnsent = 1

// ModbusKind is Open.Kind for Modbus TCP clients. An owner refuses it for a device that is no
// Modbus bus.
const ModbusKind = "modbus"

// ModbusFrame is a whole Modbus RTU frame, with its CRC. In CBOR it is a byte string.
type ModbusFrame string

// MarshalBinary implements encoding.BinaryMarshaler.
func (f ModbusFrame) MarshalBinary() ([]byte, error) { return []byte(f), nil }

// UnmarshalBinary implements encoding.BinaryUnmarshaler.
func (f *ModbusFrame) UnmarshalBinary(b []byte) error {
	*f = ModbusFrame(b)
	return nil
}
