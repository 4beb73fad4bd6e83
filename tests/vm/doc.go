// Package vm tests agents in virtual machines, with real USB serial drivers, udev and kernel WireGuard.
package vm
