package modbus_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

// lagGateway is a gateway that handles requests in order, but labels each response with the latest transaction ID.
type lagGateway struct {
	serverBus
	think    func() time.Duration
	values   func(address byte) (high, low byte)
	keeps    int // number of responses held back until the next request
	pending  []lagResponse
	requests int
	number   uint16
}

type lagResponse struct {
	at      time.Duration
	address byte
}

// tick advances the clock by 10 ms. It returns the address whose response was sent, or 0 if there was none.
func (g *lagGateway) tick() (address byte) {
	if number, read, _, _ := modbus.ParseTCP(g.sent); number != g.number {
		g.number, g.requests = number, g.requests+1
		start := g.now
		if n := len(g.pending); n > 0 {
			start = max(start, g.pending[n-1].at)
		}
		if think := g.think(); think != modbus.Never {
			g.pending = append(g.pending, lagResponse{start + think, read[3]})
		}
	}
	g.pass(10 * ms)
	if len(g.pending) > g.keeps && g.pending[0].at <= g.now {
		address, g.pending = g.pending[0].address, g.pending[1:]
		high, low := g.values(address)
		g.hear(0, modbus.TCP(g.number, modbus.Seal([]byte{1, 3, 2, high, low})))
	}
	return address
}

// poll reads the addresses 1 to n in turn, and returns the number of reads.
func (g *lagGateway) poll(t *testing.T, n int, gap, until time.Duration) (reads int) {
	t.Helper()
	for ; g.now < until; reads++ {
		want, got := byte(1+reads%n), byte(0)
		g.answer = nil
		g.add("a", 1, readOf(1, want, 1))
		for end := g.now + 25*time.Second; g.answer == nil && g.now < end; {
			got = g.tick()
		}
		if g.answer == nil || got != want {
			t.Fatalf("at %v, the read of %d gets % x, from address %d", g.now, want, g.answer, got)
		}
		for end := g.now + gap; g.now < end; {
			g.tick()
		}
	}
	return reads
}

// After one read has timed out, no later read may fail or return a wrong value. The bus must stop sending each
// read twice once that is safe.
func TestLagEnds(t *testing.T) {
	const late = 10100 * ms
	for name, test := range map[string]struct {
		first, think, gap time.Duration
		hiccup            time.Duration // delay of one response, around the time when the bus first pauses
		addresses, keeps  int
	}{
		"ignored":                      {first: modbus.Never, think: 50 * ms, addresses: 5},
		"ignored, slow server":         {first: modbus.Never, think: 2 * time.Second, addresses: 5},
		"ignored, single read":         {first: modbus.Never, think: 50 * ms, gap: 4 * time.Second, addresses: 1},
		"behind":                       {first: late, think: 200 * ms, addresses: 5},
		"behind, short hiccup":         {first: late, think: 200 * ms, hiccup: 500 * ms, addresses: 5},
		"behind, long hiccup":          {first: late, think: 200 * ms, hiccup: 5 * time.Second, addresses: 5},
		"behind, but seems fast":       {first: late, think: time.Second, gap: 950 * ms, addresses: 1},
		"behind, and sends no surplus": {first: late, think: 200 * ms, addresses: 5, keeps: 1},
		"no surplus, single read":      {first: late, think: 200 * ms, addresses: 1, keeps: 1},
	} {
		for _, values := range []string{"distinct", "equal", "changing", "one changing", "flickering"} {
			for hiccupAt := 39400 * ms; hiccupAt < 41*time.Second; hiccupAt += 200 * ms {
				t.Run(fmt.Sprint(name, "/", values, "/", hiccupAt), func(t *testing.T) {
					g, hiccup := &lagGateway{serverBus: newServerBus(), keeps: test.keeps}, test.hiccup
					random := rand.New(rand.NewPCG(1, 1))
					g.values = func(address byte) (high, low byte) {
						switch values {
						case "equal":
							return 0, 0
						case "changing":
							return byte(g.requests), address
						case "one changing":
							if address == 1 {
								return byte(g.requests), address
							}
						case "flickering":
							return 0, byte(random.IntN(2))
						}
						return 0, address
					}
					g.think = func() (think time.Duration) {
						if g.requests == 1 {
							return test.first
						}
						if g.now >= hiccupAt {
							think, hiccup = hiccup, 0
						}
						return max(think, test.think)
					}

					g.warmUp(g.says)
					g.add("b", 1, readOf(1, 1, 1))
					g.poll(t, test.addresses, test.gap, 75*time.Second+80*test.think) // enough time for 40 reads that are sent twice

					isSettled, before := g.SettledAt() <= g.now, g.requests
					reads := g.poll(t, 5, 0, g.now+5*time.Second)
					showsPattern := test.addresses > 1 && (values == "distinct" || values == "one changing")
					mustRecover := showsPattern && test.keeps == 0
					if mustRecover && !isSettled {
						t.Error("the bus has not settled")
					}
					if mustRecover && g.requests-before != reads {
						t.Errorf("%d reads caused %d requests, want one each", reads, g.requests-before)
					}
				})

				if test.hiccup == 0 || values != "distinct" {
					break
				}
			}
		}
	}
}
