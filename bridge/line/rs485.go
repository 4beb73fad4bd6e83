package line

import "time"

// RS485 makes a port switch the direction of an RS-485 line by RTS
// (Documentation/driver-api/serial/serial-rs485.rst in Linux). The zero value is off: the driver's
// settings stay.
type RS485 struct {
	On bool
	// RTSOnSend is the level of RTS while sending, and RTSAfterSend is its level at other times. With
	// DriveUnchanged, RTS is on while sending and off at other times.
	RTSOnSend, RTSAfterSend Drive
	// BeforeSend and AfterSend are the times between a change of RTS and the data, in whole
	// milliseconds.
	BeforeSend, AfterSend time.Duration
	// ReceiveDuringSend: the port also receives what it sends.
	ReceiveDuringSend bool
	// Terminate switches the terminating resistor on, if the board has one.
	Terminate bool
}
