// Package gateway presents a socket as a serial port. The socket leads to a serial gateway on the
// network, raw, with RFC 2217 or with ESPHome's API, or to the console of a virtual machine. A Port is one
// connection; package device reconnects when it ends. A Modbus TCP server gets a raw Port, because package
// modbus does the framing.
//
//	Write ─▶ buffer ─▶ rfc2217.Client, if any ─▶ socket
//	Read  ◀─ buffer ◀─ rfc2217.Client, if any ◀─ socket
//
// A raw connection carries only the bytes of Write. The package never sends probes, because some
// gateways choose their mode from the first bytes, or reset their chip.
//
// # Late commands
//
// When an outage ends, TCP delivers the bytes that it has buffered, however old they are. So a Port
// asks the kernel what the gateway has acknowledged, and resets the connection when the gateway
// has acknowledged nothing for a write's limit (Spec.LimitOf), although its TCP window was open. Only Linux
// provides that information. On other systems, a write counts as acknowledged once the socket has accepted it.
//
// # Silence
//
// A connection ends when the gateway has been silent for 20 s. On Linux, a Keeper can extend that to 2 minutes. The Port
// then raises the kernel's timeout, and resets the connection itself as soon as the Keeper no longer wants it. It never
// opens a second connection to test the gateway, because many gateways would close the first.
//
// A kept connection is tried every 5 s, or every 12 s if the gateway's buffer was full or there is no route to it. It is not kept
// while an exited program has bytes in it, unless the device is a printer. Programs that share an attachment count as one. With
// close_unused, the last bytes wait for a silent gateway for 20 s, or as long as a printer's connection is kept.
//
// # ESPHome
//
// For an ESPHome device, an esphome.Proxy takes the place of the rfc2217.Client.
//
//	proxy_dial.go     the steps of opening a port, and the choice of the key
//	proxy_source.go   frees a port that a dead connection of this host still holds
//	proxy_link.go     paces the writes, and limits the unread input
//	proxy_overrun.go  notices input that the device may have dropped
//	proxy_port.go     line settings, DTR and RTS
//	proxy_errors.go   the next step for each failure
//
// What the device has buffered before a new connection is dropped, except for a waiting program of a radio stick. For a slow
// program, 256 KiB are buffered, and then the oldest bytes are dropped with a gap.
//
// # Goroutines
//
// A Port has one goroutine that reads the socket, one that writes it, and one that tracks the
// acknowledgements. Close joins them.
package gateway
