package plane_test

import (
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/identity"
	"github.com/serialspan/serialspan/mesh/internal/plane"
)

// lossy returns two planes that use sequence numbers, and a counter of the datagrams that a sends. A datagram from
// a to b is dropped when lose returns true.
func lossy(lose func() bool) (a, b *plane.Plane, sent *atomic.Int64) {
	ida, idb := identity.NodeID{1}, identity.NodeID{2}
	sent = new(atomic.Int64)
	b = plane.New(plane.Config{Self: idb})
	a = plane.New(plane.Config{Self: ida, Send: func(_ identity.NodeID, k plane.Kind, p []byte, _ bool) error {
		sent.Add(1)
		if !lose() {
			b.Deliver(ida, k, p)
		}
		return nil
	}})
	a.SetNumbered(idb, true)
	b.SetNumbered(ida, true)
	return a, b, sent
}

func write(t *testing.T, p *plane.Plane, size int) {
	t.Helper()
	if _, err := p.QUIC().WriteTo(make([]byte, size), plane.Addr{ID: identity.NodeID{2}}); err != nil {
		t.Fatal(err)
	}
}

// The receiver measures both random and bursty loss. Outages, reordering and a restart of the sender do not count
// as loss.
func TestLossIsSeen(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	n := 0
	for _, c := range []struct {
		name     string
		lose     func() bool
		from, to float64
	}{
		{"none", func() bool { return false }, 0, 0},
		{"two datagrams", func() bool { return n == 100 || n == 500 }, 0, 0},
		{"5 %", func() bool { return random.Float64() < 0.05 }, 0.03, 0.07},
		{"20 %", func() bool { return random.Float64() < 0.2 }, 0.16, 0.24},
		{"1 %", func() bool { return random.Float64() < 0.01 }, 0.005, 0.02},
		{"bursts", func() bool { return n%100 < 5 }, 0.04, 0.06},
		{"10 % until 500 datagrams ago", func() bool { return n < 2490 && n%10 == 0 }, 0, 0},
		{"an outage", func() bool { return n > 1000 && n < 1500 }, 0, 0.01},
	} {
		a, b, _ := lossy(c.lose)
		for n = range 3000 {
			write(t, a, 10)
		}
		if got, _ := b.Loss(identity.NodeID{1}); got < c.from || got > c.to {
			t.Errorf("%s: the measured loss is %.3f, want %.3f to %.3f", c.name, got, c.from, c.to)
		}

		a.SetNumbered(identity.NodeID{2}, false)
		a.SetNumbered(identity.NodeID{2}, true)
		before, _ := b.Loss(identity.NodeID{1})
		write(t, a, 10)
		write(t, a, 10)
		if got, _ := b.Loss(identity.NodeID{1}); got != before {
			t.Errorf("%s: after the sender restarted, the loss is %.3f, want %.3f as before", c.name, got, before)
		}
	}

	var late [][]byte
	b := plane.New(plane.Config{})
	a := plane.New(plane.Config{Send: func(_ identity.NodeID, k plane.Kind, _ []byte, _ bool) error {
		late = append(late, []byte{byte(k)})
		if len(late) == 3 { // deliver each group of three in reverse order
			for i := range late {
				b.Deliver(identity.NodeID{1}, plane.Kind(late[len(late)-1-i][0]), nil)
			}
			late = nil
		}
		return nil
	}})
	a.SetNumbered(identity.NodeID{2}, true)
	b.SetNumbered(identity.NodeID{1}, true)

	for range 3000 {
		write(t, a, 10)
	}
	if got, _ := b.Loss(identity.NodeID{1}); got > 0.01 {
		t.Errorf("with reordered datagrams, the measured loss is %.3f, want at most 0.01", got)
	}
}

// Once the peer reports at least 1 % loss, small QUIC packets are sent three times, and a fourth time if there is
// no response. These extra copies are rate-limited.
func TestRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, _, sent := lossy(func() bool { return false })
		other := identity.NodeID{2}
		// each writes one packet of the given size, and returns how many copies were sent.
		each := func(size int) int64 {
			t.Helper()
			before := sent.Load()
			write(t, a, size)
			time.Sleep(50 * time.Millisecond)
			return sent.Load() - before
		}
		want := func(what string, is, want int64) {
			t.Helper()
			if is != want {
				t.Errorf("%s: sent %d times, want %d", what, is, want)
			}
		}

		want("nothing is known", each(100), 1)
		a.SetLoss(other, plane.Report{Loss: 0.005})
		want("0.5 %", each(100), 1)
		a.SetLoss(other, plane.Report{Loss: 0.02})
		want("2 %", each(100), 4)

		before := sent.Load()
		write(t, a, 100)
		time.Sleep(20 * time.Millisecond)
		a.Deliver(other, plane.QUIC, nil)
		time.Sleep(30 * time.Millisecond)
		want("2 %, and there is an answer", sent.Load()-before, 3)

		want("a large packet", each(301), 1)
		want("an acknowledgement", each(40), 1)
		a.SetLoss(other, plane.Report{Loss: 0.005})
		want("0.5 % after 2 %", each(100), 4)
		a.SetLoss(other, plane.Report{Loss: 0})
		want("nothing is lost any more", each(100), 1)

		a.SetLoss(other, plane.Report{Loss: 0.02})
		before = sent.Load()
		for range 1000 {
			write(t, a, 300)
		}
		time.Sleep(50 * time.Millisecond)
		if repeats := sent.Load() - before - 1000; repeats > 16<<10/300 || repeats < 50 {
			t.Errorf("%d repeats of 1,000 packets at once, want 16 kB", repeats)
		}

		time.Sleep(11 * time.Second)
		want("nobody has said anything for long", each(100), 1)

		a.SetLoss(other, plane.Report{Loss: 0.02})
		want("it loses again", each(100), 4)
		a.SetLoss(other, plane.Report{Loss: 0.28})
		want("the first report of a line that loses 28 % was too low", each(100), 4)
		a.SetLoss(other, plane.Report{Loss: 0.4})
		want("much more since they began", each(100), 1)
		time.Sleep(50 * time.Second)
		a.SetLoss(other, plane.Report{Loss: 0.02})
		want("in the minute after", each(100), 1)
		time.Sleep(10 * time.Second)
		a.SetLoss(other, plane.Report{Loss: 0.4})
		want("it loses as much without", each(100), 4)
		a.SetLoss(other, plane.Report{Loss: 0.5})
		want("and a little more", each(100), 4)
	})
}

// The repeat at 3 ms is omitted only while the latest report says that the loss is light.
func TestLightRepeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		other, began := identity.NodeID{2}, time.Now()
		sent := make(chan time.Duration, 10)
		a := plane.New(plane.Config{Send: func(identity.NodeID, plane.Kind, []byte, bool) error {
			sent <- time.Since(began) / time.Millisecond
			return nil
		}})
		a.SetNumbered(other, true)

		light := plane.Report{Loss: 0.01, IsLight: true}
		for _, c := range []struct {
			name   string
			report plane.Report
			age    time.Duration
			want   []time.Duration // in ms
		}{
			{"light", light, 0, []time.Duration{0, 1, 21}},
			{"the same rate, but not light", plane.Report{Loss: 0.01}, 0, []time.Duration{0, 1, 3, 21}},
			{"light, and the next report is lost", light, 8 * time.Second, []time.Duration{0, 1, 21}},
			{"suddenly heavy", plane.Report{Loss: 0.2}, 0, []time.Duration{0, 1, 3, 21}},
			{"light, but expired", light, 11 * time.Second, []time.Duration{0}},
		} {
			a.SetLoss(other, c.report)
			time.Sleep(c.age)
			began = time.Now()
			write(t, a, 100)
			time.Sleep(50 * time.Millisecond)

			var got []time.Duration
			for len(sent) > 0 {
				got = append(got, <-sent)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: sent after %d ms, want %d", c.name, got, c.want)
			}
		}
	})
}

// Loss is light if it is below 3 %, and no two datagrams in a row were lost recently.
func TestLightLoss(t *testing.T) {
	const total = 3000
	for _, c := range []struct {
		name string
		lose func(n int) bool
		want bool
	}{
		{"none", func(int) bool { return false }, false},
		{"1 %", func(n int) bool { return n%100 == 50 }, true},
		{"2.5 %", func(n int) bool { return n%40 == 20 }, true},
		{"4 %", func(n int) bool { return n%25 == 10 }, false},
		{"1 % in pairs", func(n int) bool { return n%200 >= 100 && n%200 < 102 }, false},
		{"1 %, and a pair just now", func(n int) bool { return n%100 == 50 || n == total-3 || n == total-2 }, false},
		{"1 %, and a pair 15 gaps ago", func(n int) bool { return n%100 == 50 || n == total-1549 }, false},
		{"1 %, and a pair 16 gaps ago", func(n int) bool { return n%100 == 50 || n == total-1649 }, true},
		{"1 %, and an outage", func(n int) bool { return n%100 == 50 || n > 2800 && n < 2815 }, true},
	} {
		n := 0
		a, b, _ := lossy(func() bool { return c.lose(n) })
		for n = range total {
			write(t, a, 10)
		}
		if got := b.Report(identity.NodeID{1}); got.IsLight != c.want {
			t.Errorf("%s: the report is %+v, want IsLight %v", c.name, got, c.want)
		}
	}
}

// A light loss is reported every 4 s, and after each lost datagram. Other loss is reported every second.
func TestReportsDue(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		sender, toLose := identity.NodeID{1}, 0
		a, b, _ := lossy(func() bool { toLose--; return toLose >= 0 })
		send := func(lost, delivered int) {
			toLose = lost
			for range lost + delivered {
				write(t, a, 10)
			}
		}
		// want has a character for each second, which is R if a report is due.
		check := func(what, want string, isBusy bool) {
			t.Helper()
			got := ""
			for range want {
				time.Sleep(time.Second)
				if isBusy {
					b.Wrote(sender)
				}
				if b.TakeReportDue(sender) {
					got += "R"
				} else {
					got += "."
				}
			}
			if got != want {
				t.Errorf("%s: reports %s, want %s", what, got, want)
			}
		}

		send(0, 100)
		check("no loss", "...", true)
		for range 5 {
			send(1, 99)
		}
		check("1 %", "R...R...R.", true)
		send(1, 1)
		check("another lost datagram", "R...R", true)
		check("idle", "......", false)
		check("busy again", ".R...R", true)
		send(2, 1)
		check("a burst", "RRRRR", true)
	})
}

func TestSendAgain(t *testing.T) {
	for name, c := range map[string]struct {
		size  int
		after time.Duration
		want  int64
	}{
		"a command":          {100, 600 * time.Millisecond, 2},
		"an old command":     {100, time.Second, 1},
		"an acknowledgement": {30, 0, 1},
		"a long packet":      {1000, 0, 1},
	} {
		synctest.Test(t, func(t *testing.T) {
			a, _, sent := lossy(func() bool { return false })
			write(t, a, c.size)
			time.Sleep(c.after)
			a.SendAgain(identity.NodeID{2})
			a.SendAgain(identity.NodeID{2})
			if sent.Load() != c.want {
				t.Errorf("%s: sent %d times, want %d", name, sent.Load(), c.want)
			}
		})
	}
}
