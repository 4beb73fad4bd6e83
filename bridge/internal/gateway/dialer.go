package gateway

import (
	"cmp"
	"context"
	"net"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/slot"
	"github.com/serialspan/serialspan/bridge/line"
	"github.com/serialspan/serialspan/bridge/profile"
)

const (
	// dialTimeout bounds the lookup and the TCP handshake. Linux gives up ARP after 3 s.
	dialTimeout = 4 * time.Second
	// probation is how long a new connection must last before it is used. A gateway that is full
	// accepts and closes: it must not swallow a program's bytes, and its excuse is not the
	// device's data.
	probation = 100 * time.Millisecond
	// longProbation replaces probation after a connection that ended sooner than this.
	longProbation = 500 * time.Millisecond
	// minIdleTimeout is less than the shortest idle timeout of a gateway, which is 1 s for ser2net.
	minIdleTimeout = 750 * time.Millisecond
	// unsteadyCuts is how many connections in a row an unsteady gateway has cut.
	unsteadyCuts = 3
)

// SteadyTime is how long a connection must last to show that its gateway is steady.
const SteadyTime = time.Minute

// Spec says which gateway to open, and with which settings.
type Spec struct {
	Gateway  profile.Gateway
	Line     line.Settings // zero: line.Default
	DTR, RTS line.Drive    // zero: as the gateway leaves them
	Timeout  time.Duration // of the dial; 0: dialTimeout
	// LimitOf returns how long the gateway may take to acknowledge a write; 0: there is no limit. After that time the
	// connection is reset. It must take no lock, and may be nil.
	LimitOf func(write []byte) time.Duration
	// OnStall is called at the end of a time in which the gateway has acknowledged nothing. isReset: a limit has
	// ended it. It must not block, and may be nil.
	OnStall func(lasted time.Duration, isReset bool)
}

// Dialer opens one gateway again and again. Only one goroutine may use it.
type Dialer struct {
	// Dial connects, as Network.Dial does. It is required.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
	last *Port
	cuts int // connections in a row before last that the gateway has cut
}

// IsUnsteady reports whether the gateway has cut the last few connections soon, although they were
// not idle. A gateway does so if it lets two clients replace each other.
func (d *Dialer) IsUnsteady() bool { return d.cuts >= unsteadyCuts }

// Open returns a *Port, or a *ComPort for RFC 2217. The error is an *AwayError, or wraps ErrLoop.
func (d *Dialer) Open(ctx context.Context, spec Spec) (slot.Port, error) {
	dialling, cancel := context.WithTimeout(ctx, cmp.Or(spec.Timeout, dialTimeout))
	defer cancel()
	conn, err := d.Dial(dialling, spec.Gateway.Network, spec.Gateway.Address)
	if err != nil {
		return nil, dialError(err)
	}
	wait := probation
	if d.last != nil {
		isBrief, isCut := d.last.howEnded()
		if isBrief {
			wait = longProbation
		}
		d.cuts++
		if isBrief || !isCut { // Open reports a gateway whose connections are all brief
			d.cuts = 0
		}
	}
	spec.Line = cmp.Or(spec.Line, line.Default())
	if spec.Gateway.Modbus {
		spec.Line = line.Settings{} // so that any line of a program is right
	}
	p := newPort(conn, spec)
	d.last = p
	defer context.AfterFunc(ctx, func() { p.end(net.ErrClosed) })()
	var opened slot.Port = p
	if spec.Gateway.RFC2217 {
		opened = negotiate(p, spec)
	}
	p.mu.Lock()
	p.waitLocked(wait-time.Since(p.began), func() bool { return false })
	ended, received := p.err != nil, p.in
	p.mu.Unlock()
	if ended {
		_ = p.Close()
		return nil, closedEarlyError(received)
	}
	return opened, nil
}
