package simulation_test

import (
	"cmp"
	"encoding/binary"
	"math/bits"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/bridgetest"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
)

// serverEnd replaces simulationEnd in simulations of a server, which has a longer timeout.
const serverEnd = 100 * time.Second

// Ways in which a simulated server gets the transaction ID wrong.
const (
	constant   = "constant"
	swaps      = "swaps"
	ownCounter = "own counter"
	latest     = "latest" // uses the ID of the most recent request
)

// quirks describes how a Modbus TCP server deviates from the standard.
type quirks struct {
	Name string

	Number   string
	Six      bool // the length field is always 6
	Surplus  int  // added to the length field of exceptions
	CutsByte bool // some responses lack their last byte
	Names255 bool // responses carry unit ID 255
	Asked255 bool // programs address unit 1 as 255, and it responds as 1
	Moves    bool // write confirmations carry a different address

	Ignores     bool // ignores some requests
	IgnoresOne  bool // ignores one early read
	DelaysOne   bool // responds to one early read after the timeout
	DelaysAgain bool // delays a second response, around the time of the agent's probe
	Hiccups     bool // some responses take up to 25 s
	Slows       bool // for a while, responses take just over the common 1 s timeout
	Drops       bool // drops requests while busy instead of queueing them
	Sleeps      bool // stops responding for a while, then serves only new connections
	ClosesAfter int  // closes the connection after this many responses
	ClosesIdle  bool
	ClosesEarly bool // sometimes closes after executing a request, without responding

	IsSlowAtAddress bool // a read of slowAddress takes slowRead

	// Buffers queues responses per connection. Each request releases the oldest one that is ready within 500 ms.
	Buffers        bool
	Stalls         bool // stalls once, for up to three timeouts
	Rests          bool // the program may pause for about three timeouts after a failure
	IgnoresAddress bool // ignores all reads of ignoredAddress
	Refuses        bool // refuses connections for 5 s after the agent closes one

	Doubles     int  // duplicates one in this many responses
	ToNewest    bool // sends responses on the newest connection
	OtherClient bool // forwards responses meant for another client
	Neighbour   bool // sometimes sends a response from another unit first

	// Gapless runs a single program that polls same-sized reads without pausing, so the agent cannot resynchronise
	// by chance.
	Gapless bool
	// Crashes makes the owner crash while all programs write and retry.
	Crashes bool

	// IsServed means that, without injected faults, a program with a long timeout must get every response and no
	// problem may be reported.
	IsServed bool
}

var servers = []quirks{
	{Name: "keeps to the standard", IsServed: true},
	{Name: "length 6", Six: true, IsServed: true},
	{Name: "long exceptions", Surplus: 1, IsServed: true},
	{Name: "short exceptions", Surplus: -1, IsServed: true},
	{Name: "drops a last byte", CutsByte: true},
	{Name: "constant number", Number: constant, IsServed: true},
	{Name: "constant number, length 6, asked as 255", Number: constant, Six: true, Asked255: true, IsServed: true},
	{Name: "swapped number", Number: swaps, IsServed: true},
	{Name: "own counter", Number: ownCounter},
	{Name: "names unit 255", Names255: true, IsServed: true},
	{Name: "asked as 255", Asked255: true, IsServed: true},
	{Name: "confirms another address", Moves: true, IsServed: true},
	{Name: "ignores requests", Ignores: true},
	{Name: "has hiccups", Hiccups: true},
	{Name: "sleeps", Sleeps: true},
	{Name: "closes after each answer", ClosesAfter: 1, IsServed: true},
	{Name: "closes after three answers", ClosesAfter: 3},
	{Name: "closes when idle", ClosesIdle: true},
	{Name: "constant number, closes after each answer", Number: constant, ClosesAfter: 1, IsServed: true},
	{Name: "constant number, ignores requests", Number: constant, Ignores: true},

	{Name: "tempts: doubled answers", Doubles: 3, Six: true, IsServed: true},
	{Name: "tempts: constant number, all answers doubled, ignores requests", Number: constant, Doubles: 1, Ignores: true},
	{Name: "tempts: constant number, some answers doubled", Number: constant, Doubles: 10},
	{Name: "tempts: constant number, late on a new connection", Number: constant, Hiccups: true, ToNewest: true},
	{Name: "tempts: swapped number, late on a new connection", Number: swaps, Hiccups: true, ToNewest: true},
	{Name: "tempts: late with the latest number", Number: latest, Hiccups: true, ToNewest: true},
	{Name: "tempts: late with the latest number, drops requests", Number: latest, Hiccups: true, Drops: true, ToNewest: true},
	{Name: "tempts: slows down, with the latest number", Number: latest, Slows: true, ToNewest: true},
	{Name: "tempts: another client, ignores requests", OtherClient: true, Ignores: true},
	{Name: "tempts: another client, drops a last byte", OtherClient: true, CutsByte: true},
	{Name: "tempts: constant number, another client", Number: constant, OtherClient: true},
	{Name: "tempts: closes before an answer", ClosesEarly: true},
	{Name: "tempts: a neighbour", Neighbour: true, IsServed: true},
	{Name: "tempts: constant number, a neighbour", Number: constant, Neighbour: true},

	{Name: "owner crashes", Crashes: true},
	{Name: "gapless: ignores one read", Gapless: true, IgnoresOne: true},
	{Name: "gapless: one response behind", Gapless: true, Number: latest, DelaysOne: true, ToNewest: true},
	{Name: "gapless: behind, and late again", Gapless: true, Number: latest, DelaysOne: true, DelaysAgain: true, ToNewest: true},
}

// stallingServers is a separate list because changing the length of servers would change what each seed simulates.
var stallingServers = []quirks{
	{Name: "gapless: buffers, and stalls", Gapless: true, Number: latest, Buffers: true, Stalls: true},
	{Name: "gapless: buffers, stalls, and refuses connections", Gapless: true, Number: latest, Buffers: true, Stalls: true, Refuses: true},
	{Name: "gapless: stalls, with the latest number", Gapless: true, Number: latest, Stalls: true, ToNewest: true},
	{Name: "gapless: buffers one response while nobody polls", Gapless: true, Number: latest, Buffers: true, DelaysOne: true, Rests: true},
	{Name: "gapless: buffers, stalls, and nobody polls", Gapless: true, Number: latest, Buffers: true, Stalls: true, Refuses: true, Rests: true},
	{Name: "stalls, and refuses connections", Stalls: true, Refuses: true},
	{Name: "gapless: ignores an address", Gapless: true, IgnoresAddress: true},
	{Name: "gapless: ignores an address, buffers, and stalls", Gapless: true, IgnoresAddress: true, Number: latest, Buffers: true, Stalls: true},
}

const ignoredAddress = 4

// newServerPlan returns a plan whose device is a Modbus TCP server with two units.
func newServerPlan(seed uint64, q quirks) *plan {
	r := rand.New(rand.NewPCG(seed, 3))
	p := &plan{Name: q.Name, Seed: seed, Baud: 9600, Gateway: true, Server: &q, IsCalm: r.IntN(3) > 0, Programs: newPlan(seed).Programs}
	for range 2 {
		p.Units = append(p.Units, simUnit{Kind: fast, Think: time.Duration(5+r.IntN(100)) * ms, Moves: q.Moves})
	}
	if q.Asked255 {
		p.General = 1
	}

	if r.IntN(2) == 0 {
		p.Programs = p.Programs[:1]
	}
	for i := range p.Programs {
		h := &p.Programs[i]
		if h.Pause *= 3; r.IntN(2) == 0 {
			h.Way, h.Sleeps, h.Timeout = consumer.Numbered, false, oneOf(r, time.Second, 3*time.Second, 15*time.Second)
		}
	}

	for n := 1 + r.IntN(4); n > 0 && !p.IsCalm; n-- {
		p.Faults = append(p.Faults, oneOf(r, cut, silence, stall, ownerRestart, ownerCrash, consumerRestart))
	}

	if q.Gapless {
		p.Programs = []programConfig{{Way: consumer.Numbered, Timeout: oneOf(r, time.Second, 3*time.Second, 15*time.Second), Pause: ms}}
		p.Units[0].Think += 50 * ms // fewer requests keep the test quick
		p.IsCalm, p.Faults = true, nil
	}
	if q.Crashes {
		p.IsCalm, p.Faults = false, []string{ownerCrash}
		for i := range p.Programs {
			p.Programs[i].Writes, p.Programs[i].Repeats = true, true
		}
	}
	return p
}

// server simulates a Modbus TCP server in virtual time. It reuses the units, lock and records of a wire.
type server struct {
	*wire
	quirks
	newest          *serverConn
	free            time.Time
	latest, counter uint16
	received        []try     // every request received; the answer field is unused
	hasFailed       bool      // the one-time fault of IgnoresOne, DelaysOne or Stalls has occurred
	delayAt         time.Time // when DelaysAgain takes effect, or zero if no delay is due
	firstClosed     *serverConn
	metFirstClose   []byte // the write that was lost when firstClosed closed, if any
	refusesUntil    time.Time
}

type serverConn struct {
	*bridgetest.Stream
	began, active    time.Time
	answers          int
	isDeaf, isClosed bool
	buffer           [][]byte // responses that wait to be sent, if quirks.Buffers is set
	fetchUntil       time.Time
}

func newServer(w *wire) *server {
	s := &server{wire: w, quirks: *w.plan.Server}
	if s.OtherClient {
		s.after(300*ms, s.otherClient)
	}
	return s
}

func (s *server) chance(n int) bool { return s.random.IntN(n) == 0 }

func (s *server) upTo(d time.Duration) time.Duration { return time.Duration(s.random.Int64N(int64(d))) }

// accept returns both ends of a new connection.
func (s *server) accept() (*bridgetest.Stream, *serverConn) {
	near, far := bridgetest.NewStreams(1 << 20)
	c := &serverConn{Stream: far, began: time.Now(), active: time.Now()}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.newest = c

	go func() {
		for {
			head, err := bridgetest.ReadExactly(far, 6)
			if err != nil {
				s.mu.Lock()
				defer s.mu.Unlock()
				s.refusesUntil = time.Now().Add(5 * time.Second)
				return
			}
			body, _ := bridgetest.ReadExactly(far, int(head[5]))
			s.serve(c, binary.BigEndian.Uint16(head), modbus.Seal(body))
		}
	}()
	return near, c
}

func (s *server) isRefusing() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Refuses && time.Now().Before(s.refusesUntil)
}

// fetch sends the oldest buffered response if a request is waiting for one. The caller must hold mu.
func (s *server) fetch(c *serverConn) {
	if len(c.buffer) > 0 && time.Now().Before(c.fetchUntil) {
		s.send(c, s.frame(s.latest, c.buffer[0]))
		c.buffer, c.fetchUntil = c.buffer[1:], time.Time{}
	}
}

// close stops serving a connection and closes it after a random delay. The caller must hold mu.
func (s *server) close(c *serverConn, within time.Duration) {
	c.isDeaf, s.firstClosed = true, cmp.Or(s.firstClosed, c)
	s.after(s.upTo(within), func() { c.isClosed = c.Close() == nil })
}

func (s *server) serve(c *serverConn, number uint16, request []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()

	now, wakes := time.Now(), s.began.Add(faultsEnd+10*time.Second)
	if c.isDeaf {
		if c == s.firstClosed && !modbus.IsRead(request) {
			s.metFirstClose = request
		}
		return
	}

	if s.latest, c.active = number, now; !modbus.IsRead(request) {
		s.writes[string(request)] = append(s.writes[string(request)], now)
	}
	s.received = append(s.received, try{request: request, at: now})

	address := s.plan.addressOf(request)
	u := &s.units[address-1]
	think := u.Think + s.upTo(u.Think/4)
	if s.Buffers {
		c.fetchUntil = now.Add(500 * ms)
		s.after(ms, func() { s.fetch(c) })
	}

	if s.IgnoresAddress && request[3] == ignoredAddress {
		return
	}
	if s.IsSlowAtAddress && request[3] == slowAddress {
		think = slowRead
	}
	if s.Stalls && !s.hasFailed && modbus.IsRead(request) && now.Sub(s.began) > 3*time.Second {
		s.hasFailed, think = true, s.upTo(30*time.Second)
	}
	if s.Hiccups && modbus.IsRead(request) && s.chance(25) {
		think = 500*ms + s.upTo(oneOf(s.random, 3*time.Second, 24*time.Second))
	}
	if age := now.Sub(s.began); s.Slows && age > 3*time.Second && age < faultsEnd {
		think = time.Second + s.upTo(100*ms)
	}

	if (s.IgnoresOne || s.DelaysOne) && !s.hasFailed && now.Sub(s.began) > 3*time.Second {
		s.hasFailed, think = true, min(s.plan.Programs[0].Timeout, 10*time.Second)+200*ms
		if s.IgnoresOne {
			return
		}
		s.delayAt = now.Add(30*time.Second - u.Think)
	}
	if s.DelaysAgain && !s.delayAt.IsZero() && now.After(s.delayAt) {
		s.delayAt, think = time.Time{}, 3*u.Think+s.upTo(2*time.Second)
	}

	if now.Before(s.free) {
		if think += s.free.Sub(now); s.Drops || think > 28*time.Second { // the guarantees only cover delays of up to three timeouts
			return
		}
	}
	if s.Ignores && s.chance(25) || s.Sleeps && now.Sub(s.began) > 5*time.Second && c.began.Before(wakes) {
		return
	}

	s.free, s.done[string(request)] = now.Add(think), true
	if s.ClosesEarly && s.chance(10) {
		s.close(c, u.Think)
		return
	}
	if s.Neighbour && s.chance(20) {
		s.send(c, s.frame(number, u.answerOf(3-address, request)))
	}
	s.after(think, func() { s.answer(c, number, u.answerOf(address, request)) })
}

// answer sends a response, applying the server's quirks. The caller must hold mu.
func (s *server) answer(c *serverConn, number uint16, answer []byte) {
	if s.Buffers {
		c.buffer = append(c.buffer, answer)
		s.fetch(c)
		return
	}

	frame := s.frame(number, answer)
	if s.CutsByte && s.chance(25) {
		frame = frame[:len(frame)-1]
	}
	if s.send(c, frame); s.Doubles > 0 && s.chance(s.Doubles) {
		s.after(s.upTo(oneOf(s.random, 5*ms, 400*ms)), func() { s.send(c, frame) })
	}

	if c.answers++; c.answers == s.ClosesAfter {
		s.close(c, 150*ms)
	}
	if idle, since := 2*time.Second, c.active; s.ClosesIdle {
		s.after(idle, func() {
			if c.active.Equal(since) {
				s.close(c, 50*ms)
			}
		})
	}
}

func (s *server) frame(number uint16, answer []byte) []byte {
	s.counter++
	if other, ok := map[string]uint16{constant: uint16(s.plan.Seed % 2), swaps: bits.ReverseBytes16(number), ownCounter: s.counter, latest: s.latest}[s.Number]; ok {
		number = other
	}
	frame := modbus.TCP(number, answer)
	switch {
	case s.Six:
		frame[5] = 6
	case frame[7] >= 0x80:
		frame[5] += byte(s.Surplus)
	case s.Names255:
		frame[6] = 255
	}
	return frame
}

func (s *server) send(c *serverConn, frame []byte) {
	if s.ToNewest {
		c = s.newest
	}
	s.frames = append(s.frames, try{request: frame, at: time.Now(), answer: frame})
	_, _ = c.Write(frame) // fails after a close
}

// otherClient periodically sends a response meant for another client, with a constant or increasing transaction
// ID. The caller must hold mu.
func (s *server) otherClient() {
	if s.newest != nil {
		number := oneOf(s.random, 7, uint16(len(s.frames)))
		// No client can tell a foreign response with its own transaction number from the right one. The agent's
		// first number is random and does not follow the seed, so such a collision would fail an occasional run.
		for isNear(number, s.latest) || isNear(bits.ReverseBytes16(number), s.latest) {
			number += 0x1111
		}
		s.send(s.newest, s.frame(number, s.units[0].answerOf(1, readOf(1, byte(240+s.random.IntN(8)), 1))))
	}
	s.after(50*ms+s.upTo(time.Second), s.otherClient)
}

// isNear reports whether two transaction numbers are at most 64 apart.
func isNear(a, b uint16) bool { return min(a-b, b-a) <= 64 }

// direct returns an exchange function for a tolerant client that connects straight to the server. The client
// ignores the length field and unit ID, and checks the transaction ID only if the server echoes it. It reconnects
// after a close or an error.
func (s *server) direct(timeout time.Duration) (exchange func(request []byte) []byte, hangUp func()) {
	conn, far := s.accept()
	number := uint16(0)
	return func(request []byte) []byte {
		s.mu.Lock()
		isClosed := far.isClosed
		s.mu.Unlock()
		if isClosed {
			conn, far = s.accept()
		}

		number++
		_, _ = conn.Write(modbus.TCP(number, request))
		_ = conn.SetReadDeadline(time.Now().Add(timeout))

		for {
			head, err := bridgetest.ReadExactly(conn, 9)
			var rest []byte
			if err == nil && head[7] < 0x80 {
				rest, err = bridgetest.ReadExactly(conn, map[bool]int{true: int(head[8]), false: 3}[head[7] == 3])
			}
			if err != nil || head[2] != 0 || head[3] != 0 {
				_ = conn.Close()
				conn, far = s.accept()
				return nil
			}
			if binary.BigEndian.Uint16(head) == number || s.Number != "" && s.Number != latest {
				return modbus.Seal(slices.Concat(request[:1], head[7:], rest))
			}
		}
	}, func() { _ = conn.Close() }
}
