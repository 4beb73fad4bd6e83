// Package homeassistant offers devices of any host to Home Assistant, and to programs that work with
// it, such as Z-Wave JS. Each device is an ESPHome device with its own TCP port. Package bridge/esphome
// implements the protocol, and package bridge/use finds and opens the devices. Every client that
// reaches the port and has the key may connect.
// This package is part of the agent, and is not designed for use in other programs.
//
//	Home Assistant ─┐             ┌─ esphome.Client ─┐
//	Z-Wave JS ──────┼─ TCP port ──┤                  ├─ esphome.Server ── tenure ── use.Use ══ owner
//	others ─────────┘             └─ esphome.Client ─┘
//
// # Tenures
//
// All clients can read the device's description, but only one at a time holds the device. The time from
// that client's open to its close is called a tenure. A tenure never preempts another consumer. It can have
// several sessions, one after another: the client's connection stays open while the device is
// unreachable, unplugged or moved, however long that takes. The exception is a Zigbee stick that may
// have lost power. When it returns, the connection is closed, so that the client sets the stick up
// again.
//
// When Home Assistant sees a Z-Wave stick, it hands the stick to its own Z-Wave JS. So the package
// hides a stick from Home Assistant while another program is using it, for example through a PTY, and
// until the stick has reported the ID of its Z-Wave network. A stick that was never used reports 0.
//
// # Goroutines
//
// Server.Run has two goroutines per device: one listens, and one watches the device's state. Each
// client has two, which read and write. Each tenure has one, plus those of its use.Use. All end with
// Run's context, and Run joins them before it returns.
package homeassistant
