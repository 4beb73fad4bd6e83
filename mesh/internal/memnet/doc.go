// Package memnet is a packet network in memory for tests: a hub with endpoints that
// satisfy net.PacketConn. Each direction between two endpoints has its own delay, jitter
// and loss, and can be cut. UDP endpoints may be behind routers (NAT), or in an overlay
// network such as KubeSpan (SetOverlay). A host can stall (Stall).
//
// Only tests import this package. It uses no sockets, so complete nodes can run on one hub in virtual
// time, inside a testing/synctest bubble. Use a hub only inside the bubble in which it was created.
//
// Datagrams of one direction keep their order unless the link has jitter. A
// full receive queue drops the newest datagram, as a socket does.
package memnet
