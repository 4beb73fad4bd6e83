package tunnel_test

import (
	"testing"
	"testing/synctest"
	"time"
)

// At a pacing rate of 2000 bytes/s, the second half of a full packet waits 0.37 s, which is the time for the first
// half and its headers.
func TestLongPacketsArePaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		a, b := f.node(1), f.node(2)
		f.peer(a, b)
		f.routes(a, b)
		a.SetHalves(b.id, true)
		takes := func(size int) time.Duration {
			time.Sleep(time.Second)
			sent := time.Since(f.start)
			if err := a.Send(b.id, 1, make([]byte, size)); err != nil {
				t.Fatal(err)
			}
			return (<-b.got).at - sent
		}

		takes(1) // complete the handshake
		a.SetRate(b.id, 2000)
		if got := takes(1200) - oneWay; got < 350*time.Millisecond || got > 400*time.Millisecond {
			t.Errorf("the second half was delayed by %v, want 350ms to 400ms", got)
		}
		if got := takes(800); got != oneWay {
			t.Errorf("a packet on the idle link took %v, want %v", got, oneWay)
		}

		time.Sleep(30 * time.Second)
		if got := takes(1200); got != oneWay {
			t.Errorf("after the rate expired, a full packet took %v, want %v", got, oneWay)
		}
	})
}

// Ten 800-byte packets would take over 4 s at 2000 bytes/s, so the pacer drops the last five. When the rate is
// raised or removed, the queued packets must speed up.
func TestPacketsThatWaitFollowTheRate(t *testing.T) {
	for rate, within := range map[int]time.Duration{0: 0, 20000: 700 * time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			f := newFixture(t)
			a, b := f.node(1), f.node(2)
			f.peer(a, b)
			f.routes(a, b)
			send := func(size int) {
				if err := a.Send(b.id, 1, make([]byte, size)); err != nil {
					t.Fatal(err)
				}
			}

			time.Sleep(time.Second)
			send(1) // complete the handshake
			<-b.got

			a.SetRate(b.id, 2000)
			sent := time.Since(f.start)
			for range 10 {
				send(800)
			}
			a.SetRate(b.id, rate)
			time.Sleep(time.Minute)

			passed, dropped := a.Spread(b.id)
			if dropped != 5 || len(b.got) != 5 {
				t.Fatalf("rate %d: %d packets arrived and %d were dropped, want 5 and 5", rate, len(b.got), dropped)
			}
			if passed < 5*800 || passed > 5*950 {
				t.Fatalf("rate %d: the pacer passed %d bytes, want %d to %d", rate, passed, 5*800, 5*950)
			}
			for range 5 {
				if took := (<-b.got).at - sent - oneWay; took > within {
					t.Errorf("rate %d: a packet was delayed by %v, want at most %v", rate, took, within)
				}
			}
		})
	}
}
