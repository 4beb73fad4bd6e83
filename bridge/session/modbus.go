package session

import "time"

// MaxAnswerWithin is the longest time that a request waits in the owner's queue.
const MaxAnswerWithin = time.Minute

// In a session with Accept.Modbus, requests and responses travel as controls, and the owner ignores
// DATA.
const (
	// KindRequest carries a Modbus request from the consumer:
	//   - Frame is the request, and Number identifies it.
	//   - Millis and ClockMillis are two deadlines. Millis counts from the request's arrival, and
	//     ClockMillis is on the owner's clock. The owner never sends an expired request to the device.
	//   - Mask is how many more milliseconds the request may wait if it arrived in time.
	//   - Replaces is the number of an earlier request whose response is no longer wanted, or 0. A
	//     control without a Frame only cancels that request.
	//   - Client identifies the program on the consumer's host. Programs take turns on the bus.
	KindRequest Kind = 13
	// KindAnswer carries the result of the request with this Number, from the owner:
	//   - Frame is the device's response. It is empty if there is none.
	//   - Bits holds AnswerUnsent and the related flags.
	//   - ClockMillis is the current reading of the owner's clock.
	//   - Millis, Mask and WaitMillis are the current values of Accept.BusMillis, Accept.BusBits and
	//     Accept.WaitMillis.
	KindAnswer Kind = 14
)

// RequestHurry is a flag in Bits of KindRequest. It means that the program may time out after only 1 s,
// so it needs a response or a Modbus exception by then.
const RequestHurry = 1

// Flags in Bits of KindAnswer.
const (
	AnswerUnsent = 1 // the request has not reached the device, and never will
	AnswerFinal  = 2 // with AnswerUnsent: the cause was not the deadline, so the consumer must not resend
	AnswerDown   = 4 // the unit did not respond to its most recent requests
	// AnswerCancelled means that a later request has replaced or cancelled this one. The owner does not
	// set AnswerUnsent with it, because the request must not be resent.
	AnswerCancelled = 8
)

// Bits of Accept.BusBits.
const (
	BusUnitZero = 1 // unit 0 is an ordinary unit
	BusServer   = 2 // the device is a Modbus TCP server
)

// ModbusKind is the Open.Kind of Modbus TCP clients. An owner refuses it if the device is not a Modbus
// bus.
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
