// Package esphome is the server side of ESPHome's native API for one serial device. Home Assistant,
// Z-Wave JS and ZHA speak this protocol, find such servers by themselves and trust them. The package
// is a pure machine: bytes from clients in; requests for the device and bytes for clients out. It has
// no socket, goroutine, clock or log, and does not open the device: its caller carries out the
// requests, in their order.
// This package is part of the agent, and is not designed for use in other programs.
//
//	            Input ┌────────┐ Request: open, data, line, outputs, flush, close, press
//	from a client ───▶│ Client │─────────────────────────────────────────▶ to the device
//	              ◀───│   │    │
//	           Output │ Server │◀── Data, Answer, SetState … ─────── from the device
//	                  └────────┘
//
// A Server is one ESPHome device with all its clients. Home Assistant stays connected all the time,
// and Z-Wave JS connects too, but only one client at a time has the device. A Z-Wave stick is
// offered by the Z-Wave proxy, where each message holds one frame of the stick. Any other device is
// offered as a serial port. A stick is not offered both ways, because two clients could then use
// its tty.
//
// # Wire
//
// A client's first byte says whether it encrypts. If that does not fit Device.Key, the server refuses
// with the text for which Home Assistant asks its user for the key.
//
//	plain      00 | length (varint) | message number (varint) | message
//	encrypted  01 | length (2 bytes) | body
//
// Encrypted is Noise_NNpsk0_25519_ChaChaPoly_SHA256 with the client as initiator, the
// prologue "NoiseAPIInit" 00 00, and the key as PSK. The bodies are, in this order:
//
//	client  empty
//	server  01 | name 00 | MAC address in 12 hexadecimal digits 00
//	client  00 | first message of Noise
//	server  00 | second message of Noise      or 01 | reason, and the connection ends
//	both    encrypted: message number (2 bytes) | length (2 bytes) | message
//
// Messages are Protocol Buffers. Their numbers and fields, in messages.go, are those of ESPHome's
// api.proto (github.com/esphome/aioesphomeapi). The server implements version 1.18 of the API. So it
// answers 138, 141, 144 and 152 with 147, 129 with 151, 149 with 150, and 154 with 155. Older clients
// ignore messages that they do not know.
//
// The server ignores unknown messages. Until a client has asked what the device is, the server only
// answers, because old versions of Z-Wave JS fail on other messages.
package esphome
