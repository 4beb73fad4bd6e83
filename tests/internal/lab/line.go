package lab

import (
	"cmp"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// Line is a rate-limited link to a host, such as a mobile connection. It is safe for concurrent use.
type Line struct {
	rate     atomic.Int64 // bit/s each way; 0: no limit
	up, down atomic.Int64
}

// SetRate sets the limit for each direction, in bit/s of IP packets. 0 removes the limit.
func (l *Line) SetRate(bits int) { l.rate.Store(int64(bits)) }

// Bytes returns the number of IP bytes that the link has accepted from the host (up) and for it (down).
func (l *Line) Bytes() (up, down int) { return int(l.up.Load()), int(l.down.Load()) }

// Throttle routes a host's traffic through a Line, initially unlimited, until the test ends. Packets that would
// wait longer than queue are dropped. A network supports only one call to Throttle or Delay.
func (n *Network) Throttle(tb testing.TB, host *Host, roundTrip, queue time.Duration) *Line {
	tb.Helper()
	var carrying sync.WaitGroup
	tb.Cleanup(carrying.Wait)
	address := cmp.Or(host.Outside, host.Addr)
	l, tun := new(Line), n.detour(tb, address)

	type packet struct {
		bytes []byte
		due   time.Time
	}
	type direction struct {
		held  chan packet
		free  time.Time // when the last queued packet will have been sent
		bytes *atomic.Int64
	}
	up, down := &direction{held: make(chan packet, 4096), bytes: &l.up}, &direction{held: make(chan packet, 4096), bytes: &l.down}

	carrying.Go(func() {
		defer close(up.held)
		defer close(down.held)
		for {
			p := make([]byte, 1500)
			size, err := tun.Read(p)
			if err != nil {
				return
			}

			d, now := down, time.Now()
			if source := netip.AddrFrom4([4]byte(p[12:16])); source == address {
				d = up
			}
			if p[0]>>4 != 4 || d.free.Sub(now) > queue {
				continue
			}

			if d.free.Before(now) {
				d.free = now
			}
			if rate := l.rate.Load(); rate > 0 {
				d.free = d.free.Add(time.Duration(8*size) * time.Second / time.Duration(rate))
			}
			d.bytes.Add(int64(size))
			d.held <- packet{p[:size], d.free.Add(roundTrip / 2)}
		}
	})

	for _, d := range []*direction{up, down} {
		carrying.Go(func() {
			for p := range d.held {
				time.Sleep(time.Until(p.due))
				_, _ = tun.Write(p.bytes) // fails when the test ends
			}
		})
	}
	return l
}
