// Package habit classifies what a program writes to a device without a protocol, and recognises the responses. It
// does no I/O, and reads no clock. Package bridge/internal/dialogue acts on the results.
//
// Each write has a Class, which says what its loss means, and a Syntax, which says where its response ends:
//
//	write                                     Class     Syntax
//	Modbus RTU read with a valid CRC          Poll      Modbus
//	Modbus RTU write with a valid CRC         Command   Modbus
//	"MEAS:VOLT?\n"                            Poll      SCPI
//	"VOLT 5;MEAS:VOLT?\n"                     Command   SCPI
//	"Q1\r", once it has got data twice        Repeat    Unknown
//	anything else                             Command   Unknown
package habit
