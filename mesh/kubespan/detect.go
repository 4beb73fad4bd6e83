package kubespan

import (
	"fmt"
	"net/netip"
)

// wireGuardKind is the link kind that rtnetlink reports for a kernel WireGuard interface. Tests on a
// kernel without WireGuard override it at link time, with -X …/mesh/kubespan.wireGuardKind=tun.
var wireGuardKind = "wireguard"

// These are the operational states of RFC 2863 section 3.1.14, with the values from linux/if.h.
const (
	operUnknown = 0
	operDown    = 2
	operUp      = 6
)

// These values describe Talos's routing rule (siderolabs/talos pkg/machinery/constants/constants.go).
const (
	bypassMark = 0x20 // marks packets that bypass the KubeSpan; forceMask includes this bit
	forceMark  = 0x40
	forceMask  = 0x60
	forceTable = 180
)

// link describes a network interface, as reported by rtnetlink.
type link struct {
	index int
	name  string
	kind  string // empty for a physical interface
	mtu   int
	oper  uint8
}

// detect checks whether a link with these addresses is a working KubeSpan interface. kind is the link
// kind that KubeSpan uses. If the check fails, State.Why gives the reason.
func detect(l link, kind string, addrs []netip.Prefix) State {
	s := State{Link: l.index, MTU: l.mtu}
	switch {
	case l.kind == "":
		s.Why = fmt.Sprintf("link %s is hardware, not %s", l.name, kind)
		return s
	case l.kind != kind:
		s.Why = fmt.Sprintf("link %s is of kind %s, not %s", l.name, l.kind, kind)
		return s
	case l.oper != operUp && l.oper != operUnknown:
		s.Why = fmt.Sprintf("link %s is not up (operational state %d)", l.name, l.oper)
		return s
	}

	for _, p := range addrs {
		if p.Bits() == 64 && IsULA(p.Addr()) {
			s.Present = true
			s.Address = p.Addr()
			s.Prefix = p.Masked()
			return s
		}
	}
	s.Why = fmt.Sprintf("link %s has no address fdXX:XXXX:XXXX:XX02::/64 (it has %d others)", l.name, len(addrs))
	return s
}
