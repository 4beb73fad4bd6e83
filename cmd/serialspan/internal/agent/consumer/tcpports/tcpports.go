// Package tcpports has the rules for the TCP ports that the agent chooses for devices. Programs store such a port, so
// it stays with its device, and never goes to another one. Packages esphome and attachments store the ports.
package tcpports

import (
	"errors"
	"math"
	"net"
	"strconv"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/system"
	"github.com/serialspan/serialspan/registry"
)

// Holder is the device that has a port, as this host last saw it.
type Holder struct {
	Node     identity.NodeID   `json:"node,omitzero"`
	Name     string            `json:"name"`
	Kind     string            `json:"kind,omitempty"`
	Hardware registry.Hardware `json:"hardware,omitzero"`
}

// HolderOf returns the Holder for a device.
func HolderOf(s registry.Status) Holder {
	return Holder{Node: s.Owner, Name: s.Device.Name, Kind: s.Device.Kind, Hardware: s.Device.Hardware}
}

// Is reports whether s is the holder, possibly after it was renamed, replaced, or moved to a different host.
func (h Holder) Is(s registry.Status) bool {
	d := s.Device
	switch {
	case d.IsSameStick(registry.Device{Hardware: h.Hardware}):
		return true
	case h.Node.IsZero(): // stored without its owner
		return d.Name == h.Name && d.Hardware == h.Hardware
	case h.Node != s.Owner:
		return false
	}

	// Without a unique serial number, only the kind tells a renamed stick from a new one in the same socket.
	return d.Name == h.Name || (d.HasHardware(h.Hardware) && d.Kind == h.Kind)
}

// FirstFree returns the lowest port from first on that is not taken. ok is false if there is none.
func FirstFree(first uint16, isTaken func(port uint16) bool) (port uint16, ok bool) {
	for n := int(first); n <= math.MaxUint16; n++ {
		if !isTaken(uint16(n)) {
			return uint16(n), true
		}
	}
	return 0, false
}

// IsInUse reports whether a program listens on a port. host is an IP address, or empty for all addresses.
func IsInUse(host string, port uint16) bool {
	listener, err := net.Listen("tcp", net.JoinHostPort(host, strconv.Itoa(int(port))))
	if err == nil {
		listener.Close()
	}
	return errors.Is(err, system.AddressInUse)
}
