package meshtest

import (
	"net"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// Shape is how a Line behaves in each direction. The zero value carries everything at once.
type Shape struct {
	Rate  int           // bit/s, with IP headers; 0: no limit
	Queue time.Duration // a packet that would wait longer is dropped
	Delay time.Duration // one way
	Loss  float64       // probability that a packet is lost after the queue
	// IsPoliced: no packet waits. Queue is then how much of the rate can be saved up for a burst.
	IsPoliced bool
}

// Line is the access line of one host, such as a mobile one. All packets of the host share it.
type Line struct{ line *memnet.Line }

// Line puts the host at an address behind a new line. The network's links apply too.
func (n *Network) Line(addr netip.AddrPort) Line { return Line{n.hub.Line(memnet.UDPAddr(addr))} }

// Set changes the line.
func (l Line) Set(s Shape) { l.line.Set(memnet.Shape(s)) }

// Bytes returns how much the line has carried from the host and to it, with IP headers.
func (l Line) Bytes() (sent, received uint64) { return l.line.Bytes() }

// TCP returns both ends of a connection across the line, for a WebSocket; near is that of the line's
// host. It has TCP's headers, repeats and order, but no congestion window. Closing one end closes both.
func (l Line) TCP() (near, far net.Conn) { return l.line.TCP() }
