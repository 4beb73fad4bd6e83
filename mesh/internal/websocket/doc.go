// Package websocket carries a host's datagrams over WebSockets (RFC 6455), for networks that allow only
// HTTPS. It wraps github.com/coder/websocket.
//
// In this package, a link is one WebSocket. To the rest of the mesh, it looks like a UDP address in
// ff00::/16 (peering.Route.IsWebSocket). The address of a dialled link is derived from its URL, and an
// accepted link gets a random address. Package paths decides when a link is needed.
//
// # Wire
//
// The request is a GET of any path, with the header
//
//	Serialspan-Key: hex(nonce ‖ tag ‖ tag …)
//
// The nonce is 16 random bytes. There is one tag for each of 1 to 4 join keys, which come from cluster
// secrets or from an invitation. A tag is the first 16 bytes of HMAC-SHA256(join key, "serialspan
// websocket v1" ‖ nonce). The listener upgrades the connection if any tag matches one of its keys, and
// otherwise responds with 404. Each binary message is one datagram of at most 2,048 bytes.
//
// # Trust
//
// The header only hides the listener from outsiders. It authenticates nobody, because a proxy can see
// and replay it. TLS serves only to get the link through firewalls, so certificates are not checked,
// except that of an outgoing proxy which is sent a password (useProxy). A link counts as proven once it
// has carried a join handshake or an authenticated probe (Links.Prove).
// These limits apply to incoming connections:
//
//	state                      maximum number       timeout  may send
//	connected                  32                   5 s      a request header of 8 kB
//	upgraded, not proven       16                   20 s     64 datagrams
//	proven                     1024, 2 per member
//
// When a state is over its limit, its oldest connection is closed.
//
// # Goroutines
//
// Run owns the HTTP server and the goroutines of all links. The other methods of Links never wait for
// the network, and no other lock is acquired while Links.mu is held. The functions in Config are called
// without any lock held.
package websocket
