package session

import "time"

// MaxAnswerWithin is the longest time that a request waits in the owner's queue.
const MaxAnswerWithin = time.Minute

// In a session with Accept.Modbus, requests and answers are controls, and the owner ignores DATA.
const (
	// KindRequest, from the consumer: Frame is a request, and Number identifies it. The owner
	// sends it to the device within Millis from its arrival and before its clock shows
	// ClockMillis, or never. Replaces is the number of a request whose answer nobody waits for any
	// more; 0: none. Without a Frame, it only cancels that request. Client numbers the consumer's
	// programs, which take turns.
	// A request that has arrived in time may wait for Mask milliseconds more.
	KindRequest Kind = 13
	// KindAnswer, from the owner: the end of the request with this Number. Frame is the device's
	// answer; empty: there is none. Bits: AnswerUnsent and its neighbours. ClockMillis is the owner's
	// clock now. Millis and Mask are Accept.BusMillis and Accept.BusBits as they are now, and
	// WaitMillis is Accept.WaitMillis.
	KindAnswer Kind = 14
)

// RequestHurry is a bit of KindRequest: its program may wait for only 1 s, and needs an exception by then.
const RequestHurry = 1

// Bits of KindAnswer. An owner of 0.2.0 sets only the first.
const (
	AnswerUnsent = 1 // the request has not reached the device, and never will
	AnswerFinal  = 2 // with AnswerUnsent: the cause is not its deadline, so it must not be sent again
	AnswerDown   = 4 // the unit has not answered its last requests
	// AnswerCancelled: a later request has replaced this one, or has cancelled it. It comes without
	// AnswerUnsent, to which a consumer of 0.2.0 reacts by sending the request again.
	AnswerCancelled = 8
)

// Bits of Accept.BusBits.
const (
	BusUnitZero = 1 // unit 0 is an ordinary unit
	BusServer   = 2 // the device is a Modbus TCP server
)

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
