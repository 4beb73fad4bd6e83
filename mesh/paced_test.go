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

// request makes n round trips of 16 bytes, one every 50 ms or as soon as the last is back, and
// returns how long each took, the shortest first.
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

// echoing returns a stream to a node that sends back what it gets.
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

// TestPacedRequests: where packets are lost a request is answered almost as fast as on a line
// that loses none, and there no datagram is sent for it.
//
// A row fails if 20 of its 2,000 requests take longer than p99. On average 4 do at most, so by
// chance a row fails less than once in 10,000 runs. Without repeats QUIC needs 29 ms and more.
func TestPacedRequests(t *testing.T) {
	for _, c := range []struct {
		name   string
		loss   float64       // each way, at random
		bursts time.Duration // all is lost for 20 ms, so often on average
		p99    time.Duration
		most   float64 // datagrams each way for a request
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
				world := newNetwork(t, link)
				edge := world.Start("edge", meshtest.Options{Protocols: []string{"chat/1"}})
				consumer := world.Start("consumer", meshtest.Options{Join: []*meshtest.Node{edge}})
				world.WaitFor(time.Minute, "both to be alive", allAlive(edge, consumer))
				conn := echoing(t, consumer, edge)
				request(t, conn, 1000) // the line was good for long
				bad := link
				bad.Loss = c.loss
				world.SetLink(edge, consumer, bad)
				if c.bursts > 0 {
					random := rand.New(rand.NewPCG(seeds.One(t), 0))
					stop, stopped := make(chan struct{}), make(chan struct{})
					defer func() { close(stop); <-stopped }()
					go func() {
						defer close(stopped)
						for {
							select {
							case <-stop:
								return
							case <-time.After(time.Duration(random.Int64N(int64(2 * c.bursts)))):
							}
							world.SetLink(edge, consumer, meshtest.Link{Loss: 1})
							time.Sleep(20 * time.Millisecond)
							world.SetLink(edge, consumer, link)
						}
					}()
				}
				request(t, conn, 400) // until that is known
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
					// A line that loses 1 % looks clean in 2 of 100 runs.
					if c.bursts == 0 && c.loss != 0.01 && (lost < c.loss/3 || lost > 2*c.loss) {
						t.Errorf("%.3f are said to be lost on the way %s the edge, want %.2f", lost, way, c.loss)
					}
				}
			})
		})
	}
}

func TestPacedRequestsAtFullSize(t *testing.T) { TestPacedRequests(t) }

// Whoever sends repeats, a relay passes on what it gets.
func TestPacedRequestsThroughRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		link := meshtest.Link{Delay: 500 * time.Microsecond}
		world := newNetwork(t, link)
		r1, r2, consumer, edge := relayed(t, world)
		conn := echoing(t, consumer, edge)
		link.Loss = 0.05
		world.SetLink(r1, edge, link)
		world.SetLink(r2, edge, link)
		request(t, conn, 400) // until that is known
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
