// Package kubespan reads the state of KubeSpan, the WireGuard mesh between the nodes of a Talos
// cluster. It reports whether this host is in a KubeSpan, its address there, its peers, and whether
// they are alive. It never changes KubeSpan, which Talos manages.
// This package is part of the agent, and is not designed for use in other programs.
//
// A host is in a KubeSpan if all of these conditions hold. Checking them needs no privileges:
//
//	the link is named "kubespan"                      not enough: any link can have that name
//	rtnetlink says its kind is "wireguard"            IFLA_LINKINFO, IFLA_INFO_KIND
//	its operational state is up or unknown            WireGuard has no carrier, so it reports unknown
//	it has an address fdXX:XXXX:XXXX:XX02::/64        byte 0 = 0xfd, byte 7 = 0x02
//
// Byte 7 is the "purpose" byte with which Talos marks KubeSpan addresses (siderolabs/talos
// pkg/machinery/resources/network/ula.go).
//
// Reading the peers needs CAP_NET_ADMIN in the user namespace that owns the network namespace. The
// kernel's response contains the node's private key and the pre-shared key, which is the secret of the
// whole Talos cluster. Both are overwritten as soon as the response arrives. No type in this package
// has a field for them, and error messages from the library that read them are discarded.
//
// WireGuard reports the time of the last handshake by the wall clock, which we do not trust. So a peer
// counts as alive if we observe a change: a different handshake time, or a higher count of received
// bytes. KubeSpan sends keepalives every 25 s, and handshakes every 2 minutes.
//
//	         first change                 275 s without one
//	Unknown ──────────────▶ Alive ───────────────────────────▶ Silent
//	   │                      ▲                                   │
//	   └──── 275 s ───────────┼──────────▶ Silent                 │
//	                          └────────── a change ───────────────┘
//
// Reader.Run starts one goroutine, which waits for rtnetlink notifications. Run stops it before
// returning.
package kubespan
