package lab

import (
	"math/rand/v2"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// WAN is a link to a host whose two directions can be disturbed separately. It keeps the order of packets.
type WAN struct {
	// Up carries the packets from the host, and Down those to it.
	Up, Down *WANDirection
}

// WANDirection is one direction of a WAN. It is safe for concurrent use.
type WANDirection struct {
	queueing  atomic.Int64 // a time.Duration
	losesNext atomic.Bool
	held      chan heldPacket
}

type heldPacket struct {
	bytes []byte
	due   time.Time
}

// SetQueueing adds a delay to later packets, as an upload does that fills the queue of a modem.
func (d *WANDirection) SetQueueing(delay time.Duration) { d.queueing.Store(int64(delay)) }

// LoseNext drops the next packet.
func (d *WANDirection) LoseNext() { d.losesNext.Store(true) }

// AddWAN routes a host's traffic through a WAN until the test ends. Each packet takes half of roundTrip, plus a
// random time of up to jitter. A network supports only one call to AddWAN, Throttle or Delay.
func (n *Network) AddWAN(tb testing.TB, host *Host, roundTrip, jitter time.Duration, random *rand.Rand) *WAN {
	tb.Helper()
	var carrying sync.WaitGroup
	tb.Cleanup(carrying.Wait)
	tun := n.detour(tb, host.Addr)

	w := &WAN{Up: &WANDirection{held: make(chan heldPacket, 4096)}, Down: &WANDirection{held: make(chan heldPacket, 4096)}}
	carrying.Go(func() { w.Up.deliver(tun) })
	carrying.Go(func() { w.Down.deliver(tun) })
	carrying.Go(func() {
		w.hold(tun, host.Addr, func() time.Duration { return roundTrip/2 + time.Duration(random.Int64N(int64(jitter)+1)) })
	})
	return w
}

// hold reads packets until tun is closed, and passes each to its direction.
func (w *WAN) hold(tun *os.File, host netip.Addr, travel func() time.Duration) {
	defer close(w.Up.held)
	defer close(w.Down.held)

	for {
		p := make([]byte, 1500)
		size, err := tun.Read(p)
		if err != nil {
			return
		}

		d := w.Down
		if source := netip.AddrFrom4([4]byte(p[12:16])); source == host {
			d = w.Up
		}
		if isIPv4 := p[0]>>4 == 4; isIPv4 && !d.losesNext.Swap(false) {
			d.held <- heldPacket{p[:size], time.Now().Add(travel() + time.Duration(d.queueing.Load()))}
		}
	}
}

func (d *WANDirection) deliver(tun *os.File) {
	for p := range d.held {
		time.Sleep(time.Until(p.due))
		_, _ = tun.Write(p.bytes) // fails when the test ends
	}
}
