package tunnel_test

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
)

// Each half of a split datagram takes 0.36 s at 16 kbit/s, so a short queue drops the second half. Only that half
// must be sent again.
func TestOnlyALostHalfIsSentAgain(t *testing.T) {
	for queue, want := range map[time.Duration]uint64{100 * time.Millisecond: 4, time.Second: 2} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			a, b := f.node(1), f.node(2)
			synctest.Wait()
			f.peer(a, b)
			f.routes(a, b)
			a.SetHalves(b.id, true)
			a.send(t, b, "handshake")
			b.wait(t, time.Second)

			f.hub.Line(memnet.UDPAddr(a.addr)).Set(memnet.Shape{Rate: 16000, Queue: queue})
			before, text := f.hub.Stats().Sent, strings.Repeat("1234567", 171)
			a.send(t, b, text)
			if got := b.wait(t, 1500*time.Millisecond); got.payload != text {
				t.Errorf("queue %v: received %q, want the text that was sent", queue, got.payload)
			}
			time.Sleep(5 * time.Second)
			if sent := f.hub.Stats().Sent - before; sent != want || len(b.got) > 0 {
				t.Errorf("queue %v: sent %d packets, want %d; received %d extra datagrams, want 0", queue, sent, want, len(b.got))
			}

			first := b.HalvesApart(a.id)
			a.send(t, b, text)
			b.wait(t, 1500*time.Millisecond)
			if second := b.HalvesApart(a.id); (first == 0) != (queue < time.Second) || second < 350*time.Millisecond {
				t.Errorf("queue %v: HalvesApart = %v and then %v; want the first 0 only with a short queue, and the second at least 350ms", queue, first, second)
			}

			time.Sleep(5 * time.Minute)
			if old := b.HalvesApart(a.id); old != 0 {
				t.Errorf("queue %v: after five minutes, HalvesApart = %v, want 0", queue, old)
			}
		})
	}
}
