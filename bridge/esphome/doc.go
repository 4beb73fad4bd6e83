// Package esphome is the server side of ESPHome's native API for one serial device. Home Assistant,
// Z-Wave JS and ZHA speak this protocol, discover such servers automatically and trust them. The
// package is a pure state machine: bytes from clients go in, and requests for the device and bytes for
// clients come out. It has no socket, goroutine, clock or log, and does not open the device. Its caller
// executes the requests, in order.
// This package is part of the agent, and is not designed for use in other programs.
//
//	            Input ┌────────┐ Request: open, data, line, outputs, flush, mode, close, press
//	from a client ───▶│ Client │─────────────────────────────────────────▶ to the device
//	              ◀───│   │    │
//	           Output │ Server │◀── Data, Answer, SetState … ─────── from the device
//	                  └────────┘
//
// A Server is one ESPHome device with all its clients. Home Assistant stays connected all the time, and
// Z-Wave JS connects too, but only one client at a time holds the device. A Z-Wave stick is offered
// through the Z-Wave proxy, where each message contains one frame of the stick. Any other device is
// offered as a serial port. A stick is not offered both ways, because two clients could then use its
// tty.
//
// # Wire
//
// A client's first byte says whether it encrypts. If that does not match Device.Key, the server refuses
// the client, with the error text that makes Home Assistant ask its user for the key.
//
//	plain      00 | length (varint) | message number (varint) | message
//	encrypted  01 | length (2 bytes) | body
//
// Encryption is Noise_NNpsk0_25519_ChaChaPoly_SHA256 with the client as initiator, the prologue
// "NoiseAPIInit" 00 00, and the key as PSK. The bodies are, in this order:
//
//	client  empty
//	server  01 | name 00 | MAC address in 12 hexadecimal digits 00
//	client  00 | first message of Noise
//	server  00 | second message of Noise      or 01 | reason, and the connection ends
//	both    encrypted: message number (2 bytes) | length (2 bytes) | message
//
// Messages are Protocol Buffers. Their numbers and fields, in messages.go, are those of ESPHome's
// api.proto (github.com/esphome/aioesphomeapi). The server implements version 1.18 of the API. So it
// responds to the messages 138, 141, 144 and 152 with 147, to 129 with 151, to 149 with 150, and to 154
// with 155. Older clients ignore messages that they do not know.
//
// The server ignores unknown messages. It sends a client no unsolicited messages until the client has
// requested the device info, because old versions of Z-Wave JS fail on them.
package esphome
