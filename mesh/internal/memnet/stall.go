package memnet

import (
	"bytes"
	"net"
	"time"
)

// The bounds of a stall's length.
const shortestStall, longestStall = 100 * time.Millisecond, 3 * time.Second

// stall is a period during which the packets of one host are held back.
type stall struct {
	end  time.Time
	held []outgoing // in the order of sending
}

// outgoing is a datagram before it leaves its host.
type outgoing struct {
	from   *Conn
	udp    *UDP // the sender, if it is a UDP endpoint and so may be in an overlay; otherwise nil
	to     net.Addr
	data   []byte
	isHeld bool // a stall delayed the datagram
}

// Stall starts to hold back the packets of the host at addr, and returns how long the stall will last. The
// length is random, from 0.1 to 3 s, and depends on Config.Seed. The stall affects the datagrams from and
// to the endpoint, and the TCP segments on its Line. If the host is already stalled, the later end
// applies.
func (h *Hub) Stall(addr net.Addr) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	length := shortestStall + time.Duration(h.stallRand.Int64N(int64(longestStall-shortestStall)+1))
	host, end := key(addr), time.Now().Add(length)
	s := h.stalls[host]
	if s == nil {
		s = &stall{}
		h.stalls[host] = s
	}
	if end.After(s.end) {
		s.end = end
		time.AfterFunc(length, func() { h.release(host) })
	}
	return time.Until(s.end)
}

// release ends the stall of a host and sends what it has held, unless the stall was extended.
func (h *Hub) release(host any) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.stalls[host]
	if s == nil || time.Now().Before(s.end) {
		return
	}
	delete(h.stalls, host)
	for _, o := range s.held {
		h.depart(o)
	}
}

// hold keeps a copy of a datagram if its sender is stalled, and reports whether it did; mu is held.
func (h *Hub) hold(o outgoing) bool {
	s := h.stalls[key(o.from.addr)]
	if s == nil {
		return false
	}
	o.data = bytes.Clone(o.data)
	o.isHeld = true
	s.held = append(s.held, o)
	return true
}

// stallEnd returns when the stall of the host at an address ends, or the zero time.
func (h *Hub) stallEnd(addr net.Addr) time.Time {
	h.mu.Lock()
	defer h.mu.Unlock()
	if s := h.stalls[key(addr)]; s != nil {
		return s.end
	}
	return time.Time{}
}

// sleepWhileStalled blocks while the line's host is stalled.
func (l *Line) sleepWhileStalled() {
	for end := l.hub.stallEnd(l.host); time.Now().Before(end); end = l.hub.stallEnd(l.host) {
		time.Sleep(time.Until(end))
	}
}
