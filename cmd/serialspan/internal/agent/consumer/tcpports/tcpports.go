// Package tcpports has the rules for the TCP ports that the agent chooses for devices. Programs store such a port, so
// it stays with its device, and never goes to another one. Packages esphome and attachments store the ports.
package tcpports

import (
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/serialspan/serialspan/bridge/profile"
	"github.com/serialspan/serialspan/bridge/session"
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
	Line     string            `json:"line,omitempty"` // of its rule or profile
	IsModbus bool              `json:"modbus,omitempty"`
}

// HolderOf returns the Holder for a device.
func HolderOf(s registry.Status) Holder {
	d := s.Device
	return Holder{
		Node: s.Owner, Name: d.Name, Kind: d.Kind, Hardware: d.Hardware,
		Line: d.RuleLine, IsModbus: slices.Contains(d.Capabilities, session.CapabilityModbus),
	}
}

// Is reports whether s is the holder, possibly after it was renamed, replaced, or moved to a different host.
func (h Holder) Is(s registry.Status) bool {
	d := s.Device
	hasName, isAlike := d.Name == h.Name, h.isLike(HolderOf(s))
	switch {
	case d.IsSameStick(registry.Device{Hardware: h.Hardware}):
		return hasName || isAlike
	case h.Node.IsZero(): // stored without its owner
		return hasName && d.Hardware == h.Hardware
	case h.Node != s.Owner:
		return false
	case d.HasHardware(h.Hardware):
		return hasName || isAlike
	}
	return hasName && isAlike
}

// isLike reports whether both may be the same equipment. An adapter's kind and hardware do not say what is wired to it, and
// the registry shows no difference between a rename and an adapter that was published again. So the settings have to tell.
func (h Holder) isLike(other Holder) bool {
	hasSettings := h.Line == other.Line && h.IsModbus == other.IsModbus
	return h.Kind == other.Kind && (hasSettings || profile.TraitsOf(h.Kind).IsRadio)
}

// TakeoverNote returns the note for an attachment that has taken the holder's port, or "" if it may be for the holder.
// query is the attachment's device, and found is what that leads to, or zero.
func (h Holder) TakeoverNote(port uint16, query string, found registry.Status) string {
	name, _, _ := strings.Cut(query, "@")
	if h.Is(found) || (found.Owner.IsZero() && name == h.Name) {
		return ""
	}
	return fmt.Sprintf("port %d was reserved for the device %q, so a program that is still set up for that one now reaches %q; "+
		"change that program, or detach this and choose a different port", port, h.Name, query)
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
