package memnet

import (
	"math/rand/v2"
	"net"
	"sync"
	"time"
)

// udpHeaders is what IPv4 and UDP add to a datagram, bytes.
const udpHeaders = 28

// Shape is how a Line behaves in each direction. The zero value carries everything at once.
type Shape struct {
	Rate  int           // bit/s, with IP headers; 0: no limit
	Queue time.Duration // a packet that would wait longer is dropped
	Delay time.Duration // one way
	Loss  float64       // probability that a packet is lost after the queue
	// IsPoliced: no packet waits. Queue is then how much of the rate can be saved up for a burst.
	IsPoliced bool
}

// Line is the access line of one host, which all its packets share. It is safe for concurrent use.
type Line struct {
	hub  *Hub
	host net.Addr

	mu    sync.Mutex
	rand  *rand.Rand
	shape Shape
	ways  [2]struct {
		free  time.Time // when the queue is empty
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

// Set changes the line. Packets that are under way are not affected.
func (l *Line) Set(s Shape) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.shape = s
}

// Bytes returns how much the line has carried from the host and to it, with IP headers.
func (l *Line) Bytes() (sent, received uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.ways[up].bytes, l.ways[down].bytes
}

// carry returns how long a packet takes, and whether it arrives.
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

// throughLines is Line.carry for the lines of both ends of a direction; mu is held.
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
