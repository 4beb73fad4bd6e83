// Package gateway makes a port of a socket: that of a serial gateway on the network, raw or with
// RFC 2217, or the console of a virtual machine. A Port is one connection. Package device dials
// again when it ends. The Port of a Modbus TCP server is a raw one: package modbus has its framing.
//
//	Write ─▶ buffer ─▶ rfc2217.Client, if any ─▶ socket
//	Read  ◀─ buffer ◀─ rfc2217.Client, if any ◀─ socket
//
// A raw connection carries nothing but the bytes of Write. Some gateways choose their mode by the
// first bytes, or reset their chip, so the package never probes.
//
// # Late commands
//
// TCP delivers what it has kept when an outage ends. So a Port asks the kernel what the gateway has
// acknowledged, and resets the connection when a write is older than its limit (Spec.LimitOf). Only
// Linux tells that. Elsewhere a write counts as acknowledged once the socket has taken it.
//
// # Goroutines
//
// A Port has one goroutine that reads the socket, one that writes it, and one that follows the
// acknowledgements. Close joins them.
package gateway
