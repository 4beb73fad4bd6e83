// Package programs tests third-party programs with agents: flashing tools, terminals, Modbus masters and ser2net.
package programs
