package tunnel_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/peering"
)

func TestFailoverFromKubeSpanNeedsNoHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		synctest.Wait()
		f.peer(a, b)
		a.SetRoute(b.id, peering.Route{Remote: b.addr, KubeSpan: true})
		b.SetRoute(a.id, peering.Route{Remote: a.addr, KubeSpan: true})

		for range 60 {
			a.KeepKeys(b.id)
			b.KeepKeys(a.id)
			time.Sleep(10 * time.Second)
		}
		if sent := f.hub.Stats().Sent; sent != 5*3 {
			t.Errorf("sent %d datagrams in ten minutes, want 15 for five handshakes", sent)
		}

		f.routes(a, b)
		sent := time.Since(f.start)
		b.send(t, a, "x")
		if took := a.wait(t, time.Minute).at - sent; took != oneWay {
			t.Errorf("the first datagram after the failover took %v, want %v", took, oneWay)
		}
	})
}
