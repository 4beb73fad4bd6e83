package bridge_test

import (
	"bytes"
	"net"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
)

// period is a time interval, relative to the start of a scene.
type period struct{ from, until time.Duration }

func within(t time.Duration, periods []period) bool { return remaining(t, periods) > 0 }

// remaining returns how long the period lasts that contains t, or 0 if there is none.
func remaining(t time.Duration, periods []period) time.Duration {
	for _, p := range periods {
		if p.from <= t && t < p.until {
			return p.until - t
		}
	}
	return 0
}

// slowLink simulates the network between a consumer and an owner.
type slowLink struct {
	began time.Time
	delay func(now time.Duration) time.Duration // towards the owner
	back  func(now time.Duration) time.Duration // the delay from the owner
	rate  int                                   // bytes/s towards the owner; 0 means no limit
	cuts  []period                              // nothing is delivered, but streams stay open until an end gives up

	running sync.WaitGroup
}

// packet is a piece of a stream. One without data ends the stream.
type packet struct {
	data   []byte
	sentAt time.Duration
}

func (l *slowLink) now() time.Duration { return time.Since(l.began) }

// connect returns the consumer's end of a stream that leads to the stream owner.
func (l *slowLink) connect(owner net.Conn) net.Conn {
	consumer, near := bridgetest.NewStreams(1200)
	l.carry(near, owner, l.rate, l.delay)
	l.carry(owner, near, 0, l.back)
	return &pacedStream{Conn: consumer, link: l}
}

// pacedStream reports congestion as the mesh does, which cannot tell in which direction the packets queue.
type pacedStream struct {
	net.Conn
	link *slowLink
}

func (s *pacedStream) IsMetered() bool { return false }

func (s *pacedStream) Gap() time.Duration {
	now := s.link.now()
	return max(0, s.link.back(now)-s.link.delay(now)) / 8
}

func (l *slowLink) carry(from, to net.Conn, rate int, delay func(time.Duration) time.Duration) {
	inFlight := make(chan packet, 4096)
	l.running.Go(func() {
		defer close(inFlight)
		for buf := make([]byte, 1200); ; {
			n, err := from.Read(buf)
			if rate > 0 {
				time.Sleep(time.Duration(n) * time.Second / time.Duration(rate))
			}
			inFlight <- packet{bytes.Clone(buf[:n]), l.now()}
			if err != nil {
				return
			}
		}
	})

	l.running.Go(func() {
		defer to.Close()
		for p := range inFlight {
			l.awaitArrival(p, delay)
			_, _ = to.Write(p.data) // the other end may have closed the stream
		}
	})
}

func (l *slowLink) awaitArrival(p packet, delay func(time.Duration) time.Duration) {
	for {
		now := l.now()
		travel := min(p.sentAt+delay(now)-now, 100*time.Millisecond) // the delay may change meanwhile
		wait := max(travel, remaining(now, l.cuts))
		if wait <= 0 {
			return
		}
		time.Sleep(wait)
	}
}
