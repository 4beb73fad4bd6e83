package quicnet_test

import (
	"net"
	"sync"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/internal/memnet"
	"github.com/serialspan/serialspan/tests/seeds"
)

// Data lost during an outage arrives within a few round trips of DetectLoss. Without that call, it would wait for
// QUIC's retransmission backoff.
func TestDetectLoss(t *testing.T) {
	after := func(nudge bool) (took time.Duration) {
		synctest.Test(t, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seeds.One(t))
			hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: oneWay}})
			ids := identities(t, 2)
			a, b := start(t, hub, ids[0], ids[0].ID(), nil), start(t, hub, ids[1], ids[1].ID(), nil)
			c, err := a.Dial(t.Context(), b.id, "echo")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			a.DetectLoss(ids[1].ID(), "no such \x00 protocol") // an invalid protocol name is ignored
			roundTrip(t, c, "before")

			one, other := []net.Addr{memnet.AddrOf(a.id)}, []net.Addr{memnet.AddrOf(b.id)}
			hub.Cut(one, other)
			go func() {
				time.Sleep(520 * time.Millisecond)
				hub.Heal(one, other)
				if nudge {
					a.DetectLoss(b.id, "sink")
				}
			}()

			begin := time.Now()
			roundTrip(t, c, "during")
			took = time.Since(begin) - 520*time.Millisecond
		})
		return took
	}

	alone, nudged := after(false), after(true)
	t.Logf("back %v after a cut of 520 ms, %v when nudged", alone, nudged)
	if nudged > 6*oneWay || nudged >= alone {
		t.Errorf("with DetectLoss, the stream recovered in %v, want at most %v and less than the %v without it", nudged, 6*oneWay, alone)
	}
}

// Two members dial each other at the same time. DetectLoss must also speed up the streams on the connection that
// is draining.
func TestDetectLossOnBothConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hub, a, b := startPair(t)
		var streams [2]net.Conn
		var wg sync.WaitGroup
		wg.Go(func() { streams[0] = dial(t, a, b) })
		wg.Go(func() { streams[1] = dial(t, b, a) })
		wg.Wait()

		for _, s := range streams {
			defer s.Close()
			roundTrip(t, s, "before")
		}
		if c := b.Connections(); len(c) != 1 || c[0].Draining != 1 {
			t.Fatalf("connections = %+v, want one current and one draining", c)
		}

		const cut = 520 * time.Millisecond
		one, other := []net.Addr{memnet.AddrOf(a.id)}, []net.Addr{memnet.AddrOf(b.id)}
		hub.Cut(one, other)
		time.AfterFunc(cut, func() {
			hub.Heal(one, other)
			a.DetectLoss(b.id, "sink")
			b.DetectLoss(a.id, "sink")
		})

		begin := time.Now()
		for i, s := range streams {
			wg.Go(func() {
				roundTrip(t, s, "during")
				if took := time.Since(begin) - cut; took > 6*oneWay {
					t.Errorf("stream %d is back %v after the cut, want at most %v", i, took, 6*oneWay)
				}
			})
		}
		wg.Wait()
	})
}

// DetectLoss does not open a connection if there is none.
func TestDetectLossWithoutConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cryptotest.SetGlobalRandom(t, seeds.One(t))
		hub := memnet.New(memnet.Config{})
		ids := identities(t, 2)
		a := start(t, hub, ids[0], ids[0].ID(), nil)
		a.DetectLoss(ids[1].ID(), "sink")
		synctest.Wait()
		if sent := hub.Stats().Sent; sent != 0 {
			t.Errorf("sent %d datagrams, want 0", sent)
		}
	})
}

// If the handshake packets of a dial are lost, DetectLoss retries immediately instead of waiting for the next
// timeout.
func TestDetectLossDuringDial(t *testing.T) {
	const oneWay, cut = 10 * time.Millisecond, 700 * time.Millisecond
	for _, nudge := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			cryptotest.SetGlobalRandom(t, seeds.One(t))
			hub := memnet.New(memnet.Config{Link: memnet.Link{Delay: oneWay}})
			ids := identities(t, 2)
			a, b := start(t, hub, ids[0], ids[0].ID(), nil), start(t, hub, ids[1], ids[1].ID(), nil)

			one, other := []net.Addr{memnet.AddrOf(a.id)}, []net.Addr{memnet.AddrOf(b.id)}
			hub.Cut(one, other)
			go func() {
				time.Sleep(cut)
				hub.Heal(one, other)
				if nudge {
					a.DetectLoss(b.id, "sink")
				}
			}()

			begin := time.Now()
			c, err := a.Dial(t.Context(), b.id, "echo")
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()

			took := time.Since(begin) - cut
			t.Logf("connected %v after the cut, nudged: %v", took, nudge)
			if nudge && took > 4*oneWay {
				t.Errorf("connected %v after the outage, want at most %v", took, 4*oneWay)
			}
			roundTrip(t, c, "through")
		})
	}
}
