// Package homeassistant offers devices of any node to Home Assistant, and to programs that work with
// it, such as Z-Wave JS. Each device is an ESPHome device with its own TCP port. Package
// bridge/esphome has the protocol, and package bridge/use finds and uses the devices. Every client
// that reaches the port and has the key may connect.
// This package is part of the agent, and is not designed for use in other programs.
//
//	Home Assistant ─┐             ┌─ esphome.Client ─┐
//	Z-Wave JS ──────┼─ TCP port ──┤                  ├─ esphome.Server ── turn ── use.Use ══ owner
//	others ─────────┘             └─ esphome.Client ─┘
//
// # Turns
//
// All clients can read what the device is, but only one at a time has it. Its turn lasts from its
// open to its close. A turn never takes the device from another user. It can have several sessions,
// one after another: the client's connection stays open while the device is out of reach, unplugged
// or moved, however long that takes. The exception is a Zigbee stick that may have lost power. When it
// returns, the connection is closed, so that the client sets the stick up again.
//
// When Home Assistant sees a Z-Wave stick, it gives the stick to its own Z-Wave JS. So the package
// hides a stick from Home Assistant while another program uses it, for example through a PTY, and
// until it has reported the ID of its Z-Wave network. A stick that was never used reports 0.
//
// # Goroutines
//
// Server.Run has two goroutines per device, one that listens and one that watches the device's state;
// two per client, which read and write; and one per turn, with those of its use. All end with Run's
// context, and Run joins them before it returns.
package homeassistant
