package tunnel

import (
	"net"
	"net/netip"
	"sync"

	"golang.zx2c4.com/wireguard/conn"
)

const (
	// relayQueue bounds the messages from relays that wireguard-go has not taken yet.
	relayQueue = 128
	// maxRelayed is the longest message of WireGuard.
	maxRelayed = MTU + minTransport
)

// relayed is a message for wireguard-go that does not come from the socket: a relay or a WebSocket
// brought it, or the bind gives it to wireguard-go a second time (cookies).
type relayed struct {
	n      int
	buf    [maxRelayed]byte
	source conn.Endpoint // nil: a relay passed it on, and it must still be checked
}

func newBind(t *Tunnel) *bind {
	return &bind{
		t:       t,
		relayed: make(chan *relayed, relayQueue),
		pool:    sync.Pool{New: func() any { return new(relayed) }},
	}
}

// relaySource is the source of every message from a relay. It has no address to which a
// cookie could go, so the bind answers demands for cookies itself. Only members use relays,
// so no stranger gains by that.
var relaySource = &source{}

// queue gives a message to receiveRelayed. It never blocks and does not keep message. If
// the queue is full, it drops and counts the message.
func (b *bind) queue(message []byte, source conn.Endpoint) {
	m := b.pool.Get().(*relayed)
	m.n = copy(m.buf[:], message)
	m.source = source
	select {
	case b.relayed <- m:
	default:
		b.pool.Put(m)
	}
}

// receiveRelayed is the receive function for the messages of queue.
func (b *bind) receiveRelayed(stop <-chan struct{}, packets [][]byte, sizes []int, eps []conn.Endpoint) (int, error) {
	for {
		select {
		case <-stop:
			return 0, net.ErrClosed
		case m := <-b.relayed:
			n, again := copy(packets[0], m.buf[:m.n]), m.source
			b.pool.Put(m)
			if again != nil {
				sizes[0], eps[0] = n, again
				return 1, nil
			}
			if n < messageHeader || !b.strangers.wellFormed(packets[0][:n]) {
				b.t.stats.Strangers.Add(1)
				continue
			}
			if deliver, _ := b.inspectWellFormed(packets[0][:n], netip.AddrPort{}, netip.Addr{}); deliver {
				b.noteHandshake(packets[0][:n], relaySource)
				sizes[0], eps[0] = n, relaySource
				return 1, nil
			}
		}
	}
}
