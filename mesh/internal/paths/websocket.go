package paths

import (
	"errors"
	"net"
	"net/netip"

	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/peering"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
)

// WebSockets configures the WebSocket fallback. With the zero value, this host accepts no WebSockets,
// and other members reject the ones that it opens.
type WebSockets struct {
	Listener net.Listener       // nil if this host accepts no WebSockets
	Dial     websocket.DialFunc // nil selects TCP; only simulations set this field
	// DialKeys and AcceptKeys return the join keys for the header of an outgoing or incoming request.
	// They may be called from any goroutine, with no lock held.
	DialKeys, AcceptKeys func() [][32]byte
}

// tcpOverhead is the approximate overhead in bytes of sending a datagram through a WebSocket, not
// counting the IP header. It is the sum of the frame header (6), TLS (22), TCP (32) and an
// acknowledgement (52).
const tcpOverhead = 6 + 22 + 32 + 52

// dualSocket sends a datagram through the UDP socket or through a WebSocket, depending on its
// destination address. It also applies the pauses to UDP traffic.
type dualSocket struct {
	Socket
	links *websocket.Links
	base  *base
}

// openWebSockets sets up the WebSockets, and replaces p.cfg.Socket with a dualSocket.
func (p *Paths) openWebSockets() {
	cfg, udp := p.cfg.WebSockets, p.cfg.Socket
	if cfg.DialKeys == nil {
		cfg.DialKeys = func() [][32]byte { return nil }
	}

	p.WebSocketHosts.webSockets = websocket.New(websocket.Config{
		Listener: cfg.Listener, Dial: cfg.Dial, DialKeys: cfg.DialKeys, AcceptKeys: cfg.AcceptKeys, Logger: p.log,
		OnClose: p.WebSocketHosts.webSocketClosed,
		Deliver: func(datagram []byte, from netip.AddrPort, proven bool) {
			if meter, ok := udp.(streamMeter); ok {
				meter.CountStream(0, len(datagram)+tcpOverhead)
			}
			switch {
			case datagram[0] >= join.TypeFirst: // not a WireGuard message; receive rejects bare datagrams
				p.receive(datagram, from, netip.Addr{}, 0)
			case proven:
				p.core.tunnel.Inject(datagram)
			default:
				p.junk.Add(1)
			}
		},
	})

	p.cfg.Socket = dualSocket{udp, p.WebSocketHosts.webSockets, p.base}
}

// streamMeter is a Socket that counts bytes.
type streamMeter interface{ CountStream(sent, received int) }

// IsWebSocket reports whether addr is a placeholder address that identifies a WebSocket.
func IsWebSocket(addr netip.AddrPort) bool { return peering.Route{Remote: addr}.IsWebSocket() }

// WriteTo implements Socket.
func (s dualSocket) WriteTo(b []byte, to netip.AddrPort, local netip.Addr) error {
	if !IsWebSocket(to) {
		return s.writeUDP(b, to, local)
	}
	isQueued := s.links.Send(b, to)
	if meter, ok := s.Socket.(streamMeter); ok && isQueued {
		meter.CountStream(len(b)+tcpOverhead, 0)
	}
	return nil
}

// writeUDP sends a datagram, or drops it if its address is paused.
func (s dualSocket) writeUDP(b []byte, to netip.AddrPort, local netip.Addr) error {
	if !s.base.pauses.allow(s.base.now(), to) {
		return nil
	}
	err := s.Socket.WriteTo(b, to, local)
	if err != nil {
		s.base.pauses.reset(to) // our own link is down, so our retries keep no NAT entry alive
	}
	return err
}

// ReadFrom implements Socket. Any datagram ends the pause of its source address, because it shows that
// the routers let this flow through. A forged datagram can do no more than prevent a pause.
func (s dualSocket) ReadFrom(b []byte) (n int, from netip.AddrPort, local netip.Addr, link int, err error) {
	n, from, local, link, err = s.Socket.ReadFrom(b)
	if err == nil {
		s.base.pauses.reset(from)
	}
	return n, from, local, link, err
}

// PathMTU implements mtuSocket.
func (s dualSocket) PathMTU(to netip.AddrPort) (int, error) {
	if udp, ok := s.Socket.(mtuSocket); ok {
		return udp.PathMTU(to)
	}
	return 0, errors.ErrUnsupported
}

// Socket returns the socket for sending join messages. It also accepts the placeholder addresses of
// WebSockets.
func (p *Paths) Socket() Socket { return p.cfg.Socket }
