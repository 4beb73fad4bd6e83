// Package kubespan reads KubeSpan, the WireGuard mesh between the nodes of a
// Talos cluster: whether this host is in one, our address in it, its peers and
// whether they live. It decides nothing, and never writes to KubeSpan: Talos owns it.
// This package is part of the agent, and is not designed for use in other programs.
//
// A host is in a KubeSpan when all of these hold, none of which needs a
// privilege:
//
//	the link is named "kubespan"                      a person may name anything so
//	rtnetlink says its kind is "wireguard"            IFLA_LINKINFO, IFLA_INFO_KIND
//	its operational state is up or unknown            WireGuard has no carrier: unknown
//	it has an address fdXX:XXXX:XXXX:XX02::/64        byte 0 = 0xfd, byte 7 = 0x02
//
// The last is Talos's purpose byte for KubeSpan
// (siderolabs/talos pkg/machinery/resources/network/ula.go).
//
// Reading the peers needs CAP_NET_ADMIN in the user namespace that owns the
// network namespace. The kernel's answer then holds the node's private key and
// the pre-shared key, which is the secret of the whole Talos cluster. Both are
// overwritten as soon as the answer is there, no type of this package has a
// field for them, and no error text of the library that read them is kept.
//
// WireGuard gives the time of the last handshake by the wall clock, which we do
// not trust. So a peer lives if we see changes: the handshake's time is another
// than before, or the count of received bytes grew. KubeSpan sends keepalives
// every 25 s, and handshakes every 2 minutes.
//
//	         first change                 275 s without one
//	Unknown ──────────────▶ Alive ───────────────────────────▶ Silent
//	   │                      ▲                                   │
//	   └──── 275 s ───────────┼──────────▶ Silent                 │
//	                          └────────── a change ───────────────┘
//
// Reader.Run owns one goroutine besides its own, which waits for rtnetlink
// notifications; Run ends it before it returns.
package kubespan
