// Package mdns announces services on this host's networks, so that other hosts find them without
// knowing an address. It implements DNS-SD (RFC 6763) over multicast DNS (RFC 6762), on IPv4.
// This package is part of the agent, and is not designed for use in other programs.
//
//	a question         is answered to the multicast group if it came from port 5353, else to its sender
//	a new service      is announced immediately, and again after a second
//	a removed service  is announced with a lifetime of 0, so that other hosts forget it
//
// All services that match a question go into one message, because Z-Wave JS reads only the first
// response. On each network, the package announces this host's address in that network. Programs on
// this host would receive the announcements of all networks, so they get only one address: that of the
// interface with the default route.
//
// The package does not check whether a name is free. The caller must choose unique names.
//
// Browse and Lookup find other hosts and their services with one-shot queries. They need no Responder,
// and keep no socket and no cache.
//
// # Goroutines
//
// Responder.Run has one goroutine, which reads the socket. Run joins it before it returns. Browse and
// Lookup have one for each of their two sockets, and join them too.
package mdns
