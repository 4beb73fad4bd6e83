// Package modbus frames Modbus RTU and Modbus TCP, and runs the queue of an RTU bus. It is a pure
// machine: bytes and the monotonic time in, bytes and decisions out. It reads no register, keeps no
// answer and never repeats a write.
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
// A Splitter finds the requests in a program's bytes. A Bus has one request under way at a time. Its parts:
//
//	queue      the waiting requests, and their clients' turns
//	units      which units are down, and their share of the bus
//	schedule   which request is next, and how long its answer is awaited
//	evidence   what speaks for a fault
//	ignored    the reads that a server never responds to
//	Wire       the framing; rtu is that of a serial bus, and has:
//	  input    the bytes that are no frame so far
//	  doubts   the requests whose answers may still come
//	           ServerWire is that of a Modbus TCP server, and has:
//	  connection  when to dial again, and when the server may close
//	  lag         whether a gateway is one response behind
//	  unnumbered  the answers of a server that repeats no transaction number
//
// An RTU answer does not say which registers it holds. So a request without an answer stays a doubt:
//
//	             no answer          3 timeouts after the request             a minute
//	under way ─────────────▶ live ───────────────────────────────▶ overdue ──────────▶ forgotten
//
// A live doubt holds back the reads whose answers look like its own. With an overdue one, such an answer
// waits a moment: if a second one follows, the first was the late one. A doubt ends when its answer is
// heard, or when its unit answers a later request.
//
// A write's answer names its address, so writes are not held back. Neither is a repeat of the same read. A second
// master's request leaves a doubt too, and its exchange may end first.
//
// An answer may name another unit if it or the request names 0 or 255. The two units then share their doubts.
// Until the bus knows who answers for 255, all units share those of 255. A bus takes such an answer, or a write's
// with another address, only while it has heard no second master. A frame of a vendor's function
// shows no second master.
//
// # Servers
//
// The program cannot judge a server's answer, since it gets its own number and unit back. So an answer counts only
// if it can be no other request's, and a read is sent once more where that tells.
//
// A simple gateway gives a late answer the latest number, and may stay one answer behind from then on. So after a read
// was given up, each read of its unit and function is sent twice, unless it directly follows an equal one. That ends with a
// surplus answer, with one that can be no earlier read's, or as type lag describes.
// If the gateway may be two or more answers behind, the wire asks for a new connection. A pause of three timeouts
// ends the doubt only if it stems from an earlier connection, because a gateway may buffer the answer; see overdue.
//
// The first answer with a foreign number may be another client's, or one for the previous process. It is dropped,
// and the read is sent again. If that answer has the same number, the server counts as unnumbered until it repeats a
// number. Its requests leave doubts as on a bus, which outlast the connection. An answer that equals a recent one
// waits for a second. More answers than requests show another client, and then none counts.
//
// References: MODBUS Application Protocol Specification V1.1b3, and MODBUS over Serial Line V1.02.
package modbus
