package bridgetest

import (
	"context"
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// Gateway is a gateway whose network or power can fail. Its sockets have no timeout of their own. The zero value is a
// working gateway. It is safe for concurrent use.
type Gateway struct {
	mu           sync.Mutex
	downAt       time.Time // zero while the network works
	sockets      []*gatewaySocket
	received     string
	hasOldKernel bool
	pause        time.Duration
}

// gatewaySocket keeps its writes in an outage. Like the kernel, it delivers them afterwards, unless it was reset.
type gatewaySocket struct {
	*Stream
	g *Gateway

	// Guarded by g.mu.
	unsent     string
	isAbortive bool
	closedAt   time.Time
}

// Dial implements publish.Ports.Dial.
func (g *Gateway) Dial(context.Context, string, string) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.downAt.IsZero() {
		return nil, syscall.EHOSTUNREACH
	}

	near, _ := NewStreams(4096)
	s := &gatewaySocket{Stream: near, g: g}
	g.sockets = append(g.sockets, s)
	return s, nil
}

// Send makes the device send text on the latest connection.
func (g *Gateway) Send(text string) {
	g.mu.Lock()
	latest := g.sockets[len(g.sockets)-1]
	g.mu.Unlock()
	_, _ = latest.In.Write([]byte(text))
}

// Fail begins an outage.
func (g *Gateway) Fail() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.downAt = time.Now()
}

// FailedAt returns when the present outage began.
func (g *Gateway) FailedAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.downAt
}

// Recover ends an outage of the network. The connections then deliver their bytes.
func (g *Gateway) Recover() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.downAt = time.Time{}
	for _, s := range g.sockets {
		g.received += s.unsent
		s.unsent = ""
	}
}

// Reboot ends an outage in which the gateway has lost power, so it resets its connections.
func (g *Gateway) Reboot() { g.endConnections(syscall.ECONNRESET) }

// CloseConnections closes them in order, as an idle timeout does.
func (g *Gateway) CloseConnections() { g.endConnections(io.EOF) }

func (g *Gateway) endConnections(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.downAt = time.Time{}
	for _, s := range g.sockets {
		s.unsent = ""
		s.In.Close(why, true)
	}
}

// UseOldKernel makes later connections behave as before Linux 6.15, and forgets the earlier ones.
func (g *Gateway) UseOldKernel() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.hasOldKernel = true
	g.sockets = nil
}

// SetPause makes each write to a socket block for d, as it does until a slow gateway opens its window.
func (g *Gateway) SetPause(d time.Duration) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.pause = d
}

// Received returns all bytes that the device has received.
func (g *Gateway) Received() string {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.received
}

// Connections returns how many connections there have been.
func (g *Gateway) Connections() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.sockets)
}

// FirstClosedAt returns when the owner closed the first connection, or zero if that is still open.
func (g *Gateway) FirstClosedAt() time.Time {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.sockets[0].closedAt
}

func (s *gatewaySocket) Write(p []byte) (int, error) {
	s.g.mu.Lock()
	pause := s.g.pause
	s.g.mu.Unlock()
	time.Sleep(pause)

	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	if s.g.downAt.IsZero() {
		s.g.received += string(p)
	} else {
		s.unsent += string(p)
	}
	return len(p), nil
}

func (s *gatewaySocket) Unacknowledged() int {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	return len(s.unsent)
}

func (s *gatewaySocket) Silence() time.Duration {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	if s.g.downAt.IsZero() {
		return 0
	}
	return time.Since(s.g.downAt)
}

func (s *gatewaySocket) BacksOffFreely() bool {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	return s.g.hasOldKernel
}

func (s *gatewaySocket) SetLinger(seconds int) error {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	s.isAbortive = seconds == 0
	return nil
}

func (s *gatewaySocket) Close() error {
	s.g.mu.Lock()
	defer s.g.mu.Unlock()
	if s.closedAt.IsZero() {
		s.closedAt = time.Now()
		if s.isAbortive {
			s.unsent = ""
		}
	}
	return s.Stream.Close()
}
