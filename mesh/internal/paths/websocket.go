package paths

import (
	"errors"
	"net"
	"net/netip"

	"github.com/serialspan/serialspan/mesh/internal/join"
	"github.com/serialspan/serialspan/mesh/internal/websocket"
	"github.com/serialspan/serialspan/mesh/peering"
)

// WebSockets is what Paths needs for WebSockets. The zero value accepts none, and no member accepts
// those that it dials.
type WebSockets struct {
	Listener net.Listener       // nil: this node accepts none
	Dial     websocket.DialFunc // nil: TCP; only simulations set another
	// DialKeys and AcceptKeys return the join keys for the header of a request. Any goroutine
	// calls them, with no lock held.
	DialKeys, AcceptKeys func() [][32]byte
}

// tcpOverhead is about what a datagram costs in a WebSocket besides the IP header: 6 bytes of frame,
// 22 of TLS, 32 of TCP, and an acknowledgement of 52.
const tcpOverhead = 6 + 22 + 32 + 52

// dualSocket sends through the UDP socket or a WebSocket, as the address says. It applies the pauses to UDP.
type dualSocket struct {
	Socket
	links *websocket.Links
	base  *base
}

// openWebSockets puts the WebSockets behind the socket of p.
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
			case datagram[0] >= join.TypeFirst: // not WireGuard's; receive takes no bare datagram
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

// IsWebSocket reports whether an address stands for a WebSocket.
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
		s.base.pauses.reset(to) // our own link is down, so we keep no NAT entry alive
	}
	return err
}

// ReadFrom implements Socket. Any datagram ends the pause of its source, because it has passed the
// routers. A forged one can only prevent a pause.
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

// Socket returns the socket for join messages. It takes the addresses of WebSockets too.
func (p *Paths) Socket() Socket { return p.cfg.Socket }
