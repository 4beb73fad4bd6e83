// Package consumer makes the Modbus decisions on a program's host. It does no I/O of its own, and starts no
// goroutine. Package use drives it.
//
//	Bus.Deadlines   computes the deadlines for sending a request and for delivering its response
//	Handover        delivers a response to a program on a PTY only if the program is still waiting for it
//	Lag             detects that a program on a device without the protocol is behind its responses
//	Record          counts how requests end, and records symptoms of problems
package consumer
