package memnet

import (
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// udpHeaders is the size of the IPv4 and UDP headers, in bytes.
const udpHeaders = 28

// Shape describes how a Line behaves in each direction. The zero value delivers everything immediately.
type Shape struct {
	Rate  int           // in bit/s, including IP headers; 0 means unlimited
	Queue time.Duration // a packet that would wait longer is dropped
	Delay time.Duration // one-way delay
	Loss  float64       // probability that a packet is lost after the queue
	// IsPoliced makes the line police its rate instead of queueing packets. Queue is then the burst size,
	// expressed as a time at the full rate.
	IsPoliced bool
}

// Line is the access link of one host. All packets of that host share it. It is safe for concurrent use.
type Line struct {
	hub  *Hub
	host net.Addr

	mu    sync.Mutex
	rand  *rand.Rand
	shape Shape
	ways  [2]struct {
		free  time.Time // when the queue will be empty
		bytes uint64
	}
}

// The directions of a Line.
const up, down = 0, 1

// Line puts an endpoint behind a new line. The links of the hub apply too.
func (h *Hub) Line(addr net.Addr) *Line {
	h.mu.Lock()
	defer h.mu.Unlock()
	l := &Line{hub: h, host: addr, rand: rand.New(rand.NewPCG(h.rand.Uint64(), 0))}
	h.lines[key(addr)] = l
	return l
}

// Set changes the line's shape. Packets in flight are not affected.
func (l *Line) Set(s Shape) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shape = s
}

// Bytes returns the number of bytes that the line has carried from and to the host, including IP headers.
func (l *Line) Bytes() (sent, received uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ways[up].bytes, l.ways[down].bytes
}

// carry queues a packet in one direction of the line. It returns the packet's delay, and whether the
// packet arrives.
func (l *Line) carry(way, size int) (delay time.Duration, arrives bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	w := &l.ways[way]
	delay = max(0, time.Until(w.free))
	if l.shape.Rate > 0 {
		if delay > l.shape.Queue {
			return 0, false
		}
		delay += time.Duration(size) * 8 * time.Second / time.Duration(l.shape.Rate)
	}
	w.free = time.Now().Add(delay)
	w.bytes += uint64(size)
	if l.shape.IsPoliced {
		delay = 0
	}
	return delay + l.shape.Delay, l.rand.Float64() >= l.shape.Loss
}

// throughLines passes a datagram through the lines of its sender and its receiver, if they have any. It
// returns the total delay, and whether the datagram arrives; mu is held.
func (h *Hub) throughLines(d direction, size int) (delay time.Duration, arrives bool) {
	for way, end := range []any{up: d.from, down: d.to} {
		if l := h.lines[end]; l != nil {
			more, arrives := l.carry(way, size+udpHeaders)
			if !arrives {
				return 0, false
			}
			delay += more
		}
	}
	return delay, true
}
