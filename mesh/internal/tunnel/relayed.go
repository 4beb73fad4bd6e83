package tunnel

import (
	"net"
	"net/netip"
	"sync"

	"golang.zx2c4.com/wireguard/conn"
)

const (
	// relayQueue is the maximum number of relayed messages that wait for wireguard-go to read them.
	relayQueue = 128
	// maxRelayed is the maximum length of a WireGuard message, in bytes.
	maxRelayed = MTU + minTransport
)

// relayed is a message for wireguard-go that does not come from the socket. It arrived through a relay
// or a WebSocket, or the bind is passing it to wireguard-go a second time (see cookies).
type relayed struct {
	n      int
	buf    [maxRelayed]byte
	source conn.Endpoint // nil for a new message, which still has to be checked
}

func newBind(t *Tunnel) *bind {
	return &bind{
		t:       t,
		relayed: make(chan *relayed, relayQueue),
		pool:    sync.Pool{New: func() any { return new(relayed) }},
	}
}

// relaySource is reported as the source of every relayed message. It has no address that a cookie reply
// could be sent to, so the bind handles those cookies itself. This does not help an attacker, because
// only members can use relays.
var relaySource = &source{}

// queue passes a message to receiveRelayed. It never blocks, and does not retain message. If the queue
// is full, it drops the message.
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

// receiveRelayed is the conn.ReceiveFunc for the messages that were passed to queue.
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
