package memnet

import (
	"net"
	"sync"
	"time"
)

const (
	// tcpHeaders is the size of the IPv4 and TCP headers with timestamps, and tlsRecord is the overhead of a TLS
	// record.
	tcpHeaders, tlsRecord = 52, 22
	maxSegment            = 1400
	// minRetransmitTimeout is Linux's minimum delay before it retransmits a segment.
	minRetransmitTimeout = 200 * time.Millisecond
	// maxSegments limits the number of segments in flight.
	maxSegments = 4096
)

// TCP returns both ends of a simulated TLS connection across the line. near is the end at the line's host.
// The model is rough. Each segment costs its headers and an acknowledgement. A lost segment is
// retransmitted a round trip later, and delays the segments behind it. A writer waits while the queue is
// full. There is no congestion window, so random loss does not lower the rate.
func (l *Line) TCP() (near, far net.Conn) {
	near, nearInside := net.Pipe()
	far, farInside := net.Pipe()
	closed := make(chan struct{})
	closeBoth := sync.OnceFunc(func() {
		close(closed)
		_ = nearInside.Close()
		_ = farInside.Close()
	})

	for way, ends := range [][2]net.Conn{up: {nearInside, farInside}, down: {farInside, nearInside}} {
		segments := make(chan segment, maxSegments)
		go l.sendSegments(way, ends[0], segments, closed)
		go func() {
			defer closeBoth()
			for s := range segments {
				time.Sleep(time.Until(s.at))
				if way == down {
					l.sleepWhileStalled()
				}
				if _, err := ends[1].Write(s.data); err != nil {
					return
				}
			}
		}()
	}
	return near, far
}

type segment struct {
	at   time.Time
	data []byte
}

// sendSegments reads data until the connection is closed, and sends it to the channel as segments with
// their arrival times.
func (l *Line) sendSegments(way int, from net.Conn, to chan<- segment, closed <-chan struct{}) {
	defer close(to)
	buf := make([]byte, maxSegment)
	for {
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		if way == up {
			l.sleepWhileStalled()
		}

		var late time.Duration
		for repeats := 0; ; repeats++ {
			wait, roundTrip := l.room(way)
			time.Sleep(wait)
			delay, arrives := l.carry(way, n+tcpHeaders+tlsRecord)
			if arrives || repeats > 8 {
				late += delay
				break
			}
			late += max(delay+roundTrip/2, minRetransmitTimeout)
		}
		l.carry(1-way, tcpHeaders)

		select {
		case to <- segment{time.Now().Add(late), append([]byte(nil), buf[:n]...)}:
		case <-closed:
			return
		}
	}
}

// room returns the time until the queue has room, and the round-trip time of the idle line.
func (l *Line) room(way int) (wait, roundTrip time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return max(0, time.Until(l.ways[way].free)-l.shape.Queue), 2 * l.shape.Delay
}
