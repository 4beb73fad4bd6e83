// Package modbus frames Modbus RTU and Modbus TCP, and runs the queue of an RTU bus. It is a pure
// machine: bytes and the monotonic time in, bytes and decisions out. It reads no register, keeps no
// answer and repeats no request.
//
//	RTU   unit (1) | function (1) | data | CRC-16 (2, low byte first)
//	TCP   transaction (2) | 0 (2) | length (2) | unit (1) | function (1) | data
//
// Other numbers are big endian. An answer with bit 7 set in its function is an exception. Unit 0
// is a broadcast, which no unit answers.
//
// On a wire, silence ends a frame. USB adapters and networks do not keep that timing. So a frame
// of a known function ends at its known size, and any other at a right CRC that silence follows.
//
// A Splitter finds the requests in a program's bytes. A Bus decides which request is on the wire:
//
//	     a request is due                 its answer
//	idle ────────────────▶ waiting ─────────────────────────▶ idle, after Config.Pause
//	                          └─── timeout, or wrong CRC ───▶ idle, after 100 ms of silence
//
// References: MODBUS Application Protocol Specification V1.1b3, and MODBUS over Serial Line V1.02.
package modbus
