// Package simulation has only tests. They check the guarantees of docs/modbus.md with an owner, its consumers and
// simulated buses and servers.
//
// They are not in package modbus, because that has internal tests. Go would compile most of bridge once more to
// link both kinds into one program.
package simulation
