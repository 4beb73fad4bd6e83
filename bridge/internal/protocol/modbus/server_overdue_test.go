package modbus_test

import (
	"bytes"
	"fmt"
	"testing"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
)

// bufferingGateway responds to each request with the oldest response in its connection's buffer.
type bufferingGateway struct {
	serverBus
	buffer          [][]byte
	round           byte // included in each value, to detect stale responses
	isLate, ignores bool // delay or ignore the next request
	refusesFor      time.Duration
	redials, writes int
}

func (g *bufferingGateway) responseTo(request []byte) []byte {
	if !modbus.IsRead(request) {
		return request
	}
	values := bytes.Repeat([]byte{g.round, request[3]}, int(request[5]))
	return modbus.Seal(append([]byte{request[0], request[1], byte(len(values))}, values...))
}

func (g *bufferingGateway) tick() {
	if g.wire.NeedsRedial() {
		g.buffer, g.redials = nil, g.redials+1
		g.reopen(g.refusesFor)
	}

	g.pass(30 * ms)
	number, request, size, _ := modbus.ParseTCP(g.sent)
	if size <= 0 {
		return
	}
	g.sent = nil
	if !modbus.IsRead(request) {
		g.writes++
	}

	if !g.ignores {
		g.buffer = append(g.buffer, g.responseTo(request))
	}
	if !g.ignores && !g.isLate {
		g.hear(0, modbus.TCP(number, g.buffer[0]))
		g.buffer = g.buffer[1:]
	}
	g.isLate, g.ignores = false, false
}

func (g *bufferingGateway) rest(d time.Duration) {
	for end := g.now + d; g.now < end; {
		g.tick()
	}
	g.round++
}

// ask returns the response that a client with a timeout of 3 s gets.
func (g *bufferingGateway) ask(request []byte) []byte {
	defer g.leaves(0, "a")
	g.answer = nil
	g.add("a", 1, request)
	for end := g.now + 3*time.Second; g.now < end; g.tick() {
		if g.answer != nil {
			return g.answer
		}
	}
	return nil
}

// After an unanswered read and a long pause, every read must return the right value. The bus may reconnect once,
// and only if the gateway is a response behind.
func TestPauseAfterAnUnansweredRead(t *testing.T) {
	one, two := readOf(1, 1, 1), readOf(1, 2, 1)
	for name, test := range map[string]struct {
		reads      [][]byte
		refusesFor time.Duration
	}{
		"same read":            {[][]byte{one}, 5 * time.Second},
		"same size":            {[][]byte{two, readOf(1, 3, 1), one}, 5 * time.Second},
		"other size":           {[][]byte{readOf(1, 3, 2), two, one}, 5 * time.Second},
		"other function later": {[][]byte{two, modbus.Seal([]byte{1, 4, 0, 1, 0, 1}), one}, 0},
		"other unit":           {[][]byte{readOf(2, 1, 1), two, one}, 0},
		"other function":       {[][]byte{modbus.Seal([]byte{1, 4, 0, 1, 0, 1}), two, one}, 0},
	} {
		for _, pause := range []time.Duration{22 * time.Second, 30 * time.Second, 5 * time.Minute} {
			for _, isLate := range []bool{true, false} {
				t.Run(fmt.Sprint(name, "/", pause, "/late=", isLate), func(t *testing.T) {
					g := &bufferingGateway{serverBus: newServerBus(), refusesFor: test.refusesFor}
					g.ask(two)
					g.isLate, g.ignores = isLate, !isLate
					g.ask(one)

					for range 4 {
						g.rest(pause)
						for _, read := range test.reads {
							if got, want := g.ask(read), g.responseTo(read); !bytes.Equal(got, want) {
								t.Fatalf("at %v: got % x, want % x", g.now, got, want)
							}
						}
					}

					if g.redials > 1 || !isLate && g.redials > 0 {
						t.Errorf("reconnected %d times, want at most once, and only after a late response", g.redials)
					}
				})
			}
		}
	}
}

func TestIgnoredReadCostsNoWrite(t *testing.T) {
	for _, interval := range []time.Duration{50 * ms, 6 * time.Second} {
		g := &bufferingGateway{serverBus: newServerBus(), refusesFor: 5 * time.Second}
		g.ask(readOf(1, 1, 1))
		g.ignores = true
		g.ask(readOf(1, 2, 1))
		g.rest(32 * time.Second)
		g.ask(readOf(1, 1, 1))
		for sent := 1; g.now < 80*time.Second; sent++ {
			g.rest(interval)
			if got := g.ask(writeOf(1, 1)); !bytes.Equal(got, writeOf(1, 1)) || g.redials > 0 || g.writes != sent {
				t.Fatalf("every %v: write %d got % x after %d reconnects and %d writes, want each write sent once and confirmed without a reconnect", interval, sent, got, g.redials, g.writes)
			}
		}
	}
}

func TestRepeatedReadIsNotOnePollOld(t *testing.T) {
	g, read := &bufferingGateway{serverBus: newServerBus()}, readOf(1, 1, 1)
	g.ask(read)
	g.isLate = true
	g.ask(read)
	for range 50 {
		g.rest(5 * time.Second)
		if got, want := g.ask(read), g.responseTo(read); !bytes.Equal(got, want) || g.redials > 0 {
			t.Fatalf("at %v: got % x, want % x, after %d redials", g.now, got, want, g.redials)
		}
	}
}

func TestBufferedConfirmationIsNotDelivered(t *testing.T) {
	g := &bufferingGateway{serverBus: newServerBus()}
	g.ask(writeOf(1, 1))
	g.isLate = true
	g.ask(writeOf(1, 2))
	g.rest(time.Minute)
	if got := g.ask(writeOf(1, 3)); got != nil || g.redials > 0 {
		t.Errorf("got % x and %d reconnects during the write, want no response and 0", got, g.redials)
	}
	g.rest(time.Minute)
	if got := g.ask(writeOf(1, 4)); !bytes.Equal(got, writeOf(1, 4)) || g.redials != 1 || g.writes != 4 {
		t.Errorf("got % x after %d reconnects and %d writes, want the confirmation after 1 and 4", got, g.redials, g.writes)
	}
}

func TestWriteOvertakesAReadThatIsIgnoredAgain(t *testing.T) {
	g := &bufferingGateway{serverBus: newServerBus()}
	for range 2 {
		g.rest(30 * time.Second)
		g.ask(readOf(1, 1, 1))
		g.ignores = true
		g.ask(readOf(1, 2, 1))
	}
	if got := g.ask(writeOf(1, 1)); !bytes.Equal(got, writeOf(1, 1)) || g.redials > 0 || g.writes != 1 {
		t.Errorf("got % x after %d reconnects and %d writes, want the confirmation after 0 and 1", got, g.redials, g.writes)
	}
}

// The bus must count as settled once an ignored read is old enough. Otherwise a restart would begin with a waiting
// period, during which writes are rejected.
func TestOverdueReadCausesNoWaitingPeriod(t *testing.T) {
	for pause, want := range map[time.Duration]bool{22 * time.Second: false, 30 * time.Second: true} {
		g := &bufferingGateway{serverBus: newServerBus()}
		g.ask(readOf(1, 1, 1))
		g.ignores = true
		g.ask(readOf(1, 2, 1))
		g.rest(pause)
		g.ask(readOf(1, 1, 1))
		if isSettled := g.SettledAt() <= g.now; isSettled != want {
			t.Errorf("after a pause of %v: settled = %v, want %v", pause, isSettled, want)
		}
	}
}
