// Package mdns announces services on the networks of this machine, so that other machines find them
// without an address: DNS-SD (RFC 6763) over multicast DNS (RFC 6762), on IPv4.
// This package is part of the agent, and is not designed for use in other programs.
//
//	a question      is answered to the multicast group if it came from port 5353, else to its sender
//	a new service   is announced at once, and again after a second
//	a removed one   is announced with a lifetime of 0, so that other machines forget it
//
// All services that match a question go into one message, because Z-Wave JS reads only the first
// answer. On each network, the package announces this machine's address there. Programs of this
// machine would hear all networks, so they are told one address: that of the default route.
//
// It does not check whether a name is free: the caller has to choose unique names.
//
// Browse and Lookup find the services and hosts of other machines by one-shot queries. They need no
// Responder, and keep no socket and no cache.
//
// # Goroutines
//
// Responder.Run has one goroutine, which reads the socket. Run joins it before it returns. Browse and
// Lookup have one for each of their two sockets, and join them too.
package mdns
