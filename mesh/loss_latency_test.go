package mesh_test

import (
	"context"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/serialspan/serialspan/mesh/meshtest"
	"github.com/serialspan/serialspan/tests/scope"
	"github.com/serialspan/serialspan/tests/seeds"
)

// request makes n sequential round trips of 16 bytes, at most one every 50 ms. It returns their durations in
// ascending order.
func request(t *testing.T, conn net.Conn, n int) (took []time.Duration) {
	t.Helper()
	next := time.Now()
	for range n {
		time.Sleep(time.Until(next))
		next = time.Now().Add(50 * time.Millisecond)
		start, buf := time.Now(), make([]byte, 16)
		if _, err := conn.Write(buf); err != nil {
			t.Fatal(err)
		}
		if _, err := io.ReadFull(conn, buf); err != nil {
			t.Fatal(err)
		}
		took = append(took, time.Since(start))
	}
	slices.Sort(took)
	return took
}

// echoing returns a stream to a node that echoes all data.
func echoing(t *testing.T, from, to *meshtest.Node) net.Conn {
	t.Helper()
	go func() {
		conn, _, err := to.Accept(context.Background(), "chat/1")
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		_, _ = io.Copy(conn, conn)
	}()
	conn, err := from.Dial(t.Context(), to.Self(), "chat/1")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// interrupt takes the link between two nodes down for length at a time, with random pauses whose mean is every. It
// continues until stop is called.
func interrupt(t *testing.T, network *meshtest.Network, a, b *meshtest.Node, link meshtest.Link, every, length time.Duration) (stop func()) {
	t.Helper()
	random := rand.New(rand.NewPCG(seeds.One(t), 0))
	stopping, stopped := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(stopped)
		for {
			select {
			case <-stopping:
				return
			case <-time.After(time.Duration(random.Int64N(int64(2 * every)))):
			}
			network.SetLink(a, b, meshtest.Link{Loss: 1})
			time.Sleep(length)
			network.SetLink(a, b, link)
		}
	}()
	return func() { close(stopping); <-stopped }
}

// On a lossy link, sending duplicates keeps request latency close to that of a clean link. On a clean link, no
// duplicates are sent.
//
// A case fails if 20 of its 2,000 requests take longer than p99. At most 4 do on average, so a case fails by
// chance less than once in 10,000 runs. Without duplicates, QUIC needs 29 ms or more.
func TestPacedRequests(t *testing.T) {
	for _, c := range []struct {
		name   string
		loss   float64       // random loss in each direction
		bursts time.Duration // average interval between 20 ms outages
		p99    time.Duration
		most   float64 // maximum datagrams per request in each direction
	}{
		{"nothing lost", 0, 0, time.Millisecond, 1.1},
		{"1 %", 0.01, 0, 3 * time.Millisecond, 5},
		{"5 %", 0.05, 0, 4 * time.Millisecond, 5},
		{"10 %", 0.1, 0, 6 * time.Millisecond, 5},
		{"20 %", 0.2, 0, 35 * time.Millisecond, 6},
		{"bursts", 0, 500 * time.Millisecond, 25 * time.Millisecond, 6},
	} {
		if !scope.HasCase(t, c.name == "5 %") {
			continue
		}

		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := meshtest.Link{Delay: 500 * time.Microsecond}
				network := newNetwork(t, link)
				edge := network.Start("edge", meshtest.Options{Protocols: []string{"chat/1"}})
				consumer := network.Start("consumer", meshtest.Options{Join: []*meshtest.Node{edge}})
				network.WaitFor(time.Minute, "both to be alive", allAlive(edge, consumer))
				conn := echoing(t, consumer, edge)
				request(t, conn, 1000) // start with a long loss-free history

				bad := link
				bad.Loss = c.loss
				network.SetLink(edge, consumer, bad)
				if c.bursts > 0 {
					defer interrupt(t, network, edge, consumer, link, c.bursts, 20*time.Millisecond)()
				}
				request(t, conn, 400) // let the nodes measure the loss

				const n = 2000
				before, _ := edge.Traffic()
				took := request(t, conn, n)
				after, _ := edge.Traffic()
				each := float64(after-before) / n
				t.Logf("median %v, p99 %v, p99.9 %v, worst %v; %.1f datagrams each", took[n/2], took[n*99/100], took[n*999/1000], took[n-1], each)
				if took[n*99/100] > c.p99 || each > c.most {
					t.Errorf("p99 is %v with %.1f datagrams, want %v with %.1f", took[n*99/100], each, c.p99, c.most)
				}

				member, _ := consumer.Member(edge)
				for way, lost := range map[string]float64{"to": member.Lost.To, "from": member.Lost.From} {
					// Do not check the measured loss at 1 %, because 2 runs in 100 measure none at all.
					isMeasurable := c.bursts == 0 && c.loss != 0.01
					if !isMeasurable {
						continue
					}
					if lost < c.loss/3 || lost > 2*c.loss {
						t.Errorf("the reported loss %s the edge is %.3f, want about %.2f", way, lost, c.loss)
					}
				}
			})
		})
	}
}

func TestPacedRequestsAtFullSize(t *testing.T) { TestPacedRequests(t) }

// Light loss needs one duplicate less. The same loss in bursts gets all duplicates, because a request would
// otherwise wait 21 ms for the last one.
func TestDuplicatesAtLightLoss(t *testing.T) {
	const roundTrip = 40 * time.Millisecond
	for _, c := range []struct {
		name        string
		loss        float64       // random loss in each direction
		bursts      time.Duration // average interval between 2 ms outages
		least, most float64       // datagrams per request from the edge
	}{
		{"single datagrams", 0.015, 0, 1.5, 2.7},        // the response and one duplicate
		{"bursts", 0, 130 * time.Millisecond, 2.7, 3.5}, // two duplicates
	} {
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				link := meshtest.Link{Delay: roundTrip / 2}
				network := newNetwork(t, link)
				edge := network.Start("edge", meshtest.Options{Protocols: []string{"chat/1"}, PassThrough: true})
				consumer := network.Start("consumer", meshtest.Options{Join: []*meshtest.Node{edge}, PassThrough: true})
				network.WaitFor(time.Minute, "both to be alive", allAlive(edge, consumer))
				conn := echoing(t, consumer, edge)

				link.Loss = c.loss
				network.SetLink(edge, consumer, link)
				if c.bursts > 0 {
					defer interrupt(t, network, edge, consumer, link, c.bursts, 2*time.Millisecond)()
				}
				request(t, conn, 400) // let the nodes measure the loss

				const n = 2000
				before, _ := edge.Traffic()
				took := request(t, conn, n)
				after, _ := edge.Traffic()
				each, added := float64(after-before)/n, took[n*98/100]-roundTrip
				t.Logf("p98 +%v, p99 +%v; %.2f datagrams each", added, took[n*99/100]-roundTrip, each)
				if added > 4*time.Millisecond || each < c.least || each > c.most {
					t.Errorf("p98 is +%v with %.2f datagrams, want +4 ms with %.1f to %.1f", added, each, c.least, c.most)
				}
			})
		})
	}
}

// Duplicates also keep latency low through a relay. The relay forwards them, and adds none of its own.
func TestPacedRequestsThroughRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := meshtest.Link{Delay: 500 * time.Microsecond}
		network := newNetwork(t, link)
		r1, r2, consumer, edge := relayed(t, network)
		conn := echoing(t, consumer, edge)

		link.Loss = 0.05
		network.SetLink(r1, edge, link)
		network.SetLink(r2, edge, link)
		request(t, conn, 400) // let the nodes measure the loss

		passed := func() uint64 { return r1.Status().RelayPassed + r2.Status().RelayPassed }
		const n = 2000
		before := passed()
		took := request(t, conn, n)
		each := float64(passed()-before) / n
		t.Logf("median %v, p99 %v; %.1f datagrams passed on for each", took[n/2], took[n*99/100], each)
		if p99 := took[n*99/100]; p99 > 6*time.Millisecond || each < 4 || each > 8 {
			t.Errorf("p99 is %v with %.1f datagrams passed on, want 6 ms with 4 to 8", p99, each)
		}
	})
}
