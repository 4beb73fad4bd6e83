package kubespan

import (
	"net/netip"
	"slices"

	"github.com/serialspan/serialspan/mesh/identity"
)

// State is an immutable snapshot of KubeSpan. Callers must not modify its slices. The zero value means
// that nothing has been read yet.
type State struct {
	Present bool         // this host is in a KubeSpan that is up
	Address netip.Addr   // our address in the KubeSpan; zero unless Present
	Prefix  netip.Prefix // the /64 of Address, which the whole Talos cluster shares
	Link    int          // interface index, even if the link is not a usable KubeSpan; 0 if there is no link
	MTU     int          // maximum size of an IP packet in bytes; a UDP payload over IPv6 is 48 bytes smaller

	// Rule reports whether Talos's routing rule exists (fwmark 0x40/0x60 to table 180). The rule sends
	// packets for the peers' node addresses through the link. The field is only for diagnostics.
	Rule bool

	// Forced reports whether table 180 contains the route through the link, without which the rule has
	// no effect. The field is only for diagnostics.
	Forced bool

	Privileged bool   // this process was allowed to read the peers
	Peers      []Peer // sorted by Address, then PublicKey

	// Why explains to the user why there is no KubeSpan, why its peers could not be read, or why this
	// state may be out of date. It is empty if nothing is wrong.
	Why string
}

// Peer is another node of the KubeSpan.
type Peer struct {
	PublicKey     identity.WireGuardKey // the peer's KubeSpan key, which is unrelated to SerialSpan's keys
	Address       netip.Addr            // the peer's address in the KubeSpan; zero if unknown
	Endpoint      netip.AddrPort        // the address that WireGuard currently sends to; zero if unknown
	NodeAddresses []netip.Prefix        // the peer's other allowed IPs, sorted: node addresses and possibly pod networks
	// Tunnel is the name of the outgoing link for Endpoint, if that link is a tunnel. If it is the
	// KubeSpan link itself, the peer is unreachable. Any other name means that KubeSpan runs inside
	// another tunnel.
	Tunnel  string
	Alive   Liveness
	RxBytes uint64 // bytes received since the peer was configured
	TxBytes uint64
}

// Liveness describes whether a peer has shown recent activity.
type Liveness int

const (
	// Unknown means that the peer has not been observed for long enough.
	Unknown Liveness = iota
	// Alive means that the peer was active within the last 275 s.
	Alive
	// Silent means that the peer has been observed for at least 275 s without any activity.
	Silent
)

// String returns "unknown", "alive" or "silent".
func (l Liveness) String() string {
	switch l {
	case Alive:
		return "alive"
	case Silent:
		return "silent"
	}
	return "unknown"
}

// MarshalText implements encoding.TextMarshaler with String.
func (l Liveness) MarshalText() ([]byte, error) { return []byte(l.String()), nil }

// sameButCounters reports whether two states are equal, ignoring the byte counters.
func (s State) sameButCounters(o State) bool {
	return s.Present == o.Present && s.Address == o.Address && s.Prefix == o.Prefix && s.Link == o.Link &&
		s.MTU == o.MTU && s.Rule == o.Rule && s.Forced == o.Forced && s.Privileged == o.Privileged && s.Why == o.Why &&
		slices.EqualFunc(s.Peers, o.Peers, func(a, b Peer) bool {
			return a.PublicKey == b.PublicKey && a.Address == b.Address && a.Endpoint == b.Endpoint && a.Tunnel == b.Tunnel &&
				a.Alive == b.Alive && slices.Equal(a.NodeAddresses, b.NodeAddresses)
		})
}

// IsULA reports whether an address belongs to any KubeSpan, not only this host's. Such an address has
// 0xfd in byte 0, and Talos's purpose value 0x02 in byte 7.
func IsULA(a netip.Addr) bool {
	b := a.As16()
	return a.Is6() && b[0] == 0xfd && b[7] == 0x02
}
