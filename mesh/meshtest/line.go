package meshtest

import (
	"net"
	"net/netip"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// Shape describes how a Line behaves in each direction. The zero value delivers everything immediately.
type Shape struct {
	Rate  int           // bit/s, with IP headers; 0: no limit
	Queue time.Duration // a packet that would wait longer is dropped
	Delay time.Duration // one-way delay
	Loss  float64       // probability that a packet is lost after the queue
	// IsPoliced makes the line police its rate instead of queueing packets. Queue is then the burst size,
	// expressed as a time at the full rate.
	IsPoliced bool
}

// Line is the access link of one host, such as a mobile connection. All packets of the host share it.
type Line struct{ line *memnet.Line }

// Line puts the host at an address behind a new line. The network's links apply too.
func (n *Network) Line(addr netip.AddrPort) Line { return Line{n.hub.Line(memnet.UDPAddr(addr))} }

// Set changes the line's shape.
func (l Line) Set(s Shape) { l.line.Set(memnet.Shape(s)) }

// Bytes returns the number of bytes that the line has carried from and to the host, including IP headers.
func (l Line) Bytes() (sent, received uint64) { return l.line.Bytes() }

// TCP returns both ends of a connection across the line, for use as a WebSocket. near is the end at the
// line's host. The connection models TCP's headers, retransmissions and ordering, but has no congestion
// window. Closing one end closes both.
func (l Line) TCP() (near, far net.Conn) { return l.line.TCP() }
