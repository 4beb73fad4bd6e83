package simulation_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus"
	"github.com/serialspan/serialspan/bridge/internal/protocol/modbus/consumer"
	"github.com/serialspan/serialspan/bridge/session"
	"github.com/serialspan/serialspan/bridge/use"
)

// programConfig configures the behaviour of a simulated program.
type programConfig struct {
	Way     consumer.Way
	Timeout time.Duration
	Flushes bool          // discards its input before each request
	Repeats bool          // retries a failed request once
	Sleeps  bool          // sleeps for Timeout, then reads whatever has arrived
	Writes  bool          // some of its requests are writes
	Pause   time.Duration // maximum delay between requests
}

// inbox is an RTU program's input buffer. It implements link.Sink.
type inbox struct {
	mu      sync.Mutex
	bytes   []byte
	unseen  int // number of writes and flushes that have not reached the agent yet
	arrived chan struct{}
}

func (in *inbox) Write(p []byte) (int, error) { return in.TryWrite(p) }
func (in *inbox) TryWrite(p []byte) (int, error) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.bytes = append(in.bytes, p...)
	select {
	case in.arrived <- struct{}{}:
	default:
	}
	return len(p), nil
}
func (*inbox) SetWriteDeadline(time.Time) error       { return nil }
func (*inbox) Apply(context.Context, session.Control) {}
func (*inbox) Purge(uint64)                           {}

func (in *inbox) take(n int) []byte {
	in.mu.Lock()
	defer in.mu.Unlock()
	n = min(n, len(in.bytes))
	p := in.bytes[:n:n]
	in.bytes = in.bytes[n:]
	return p
}

func (in *inbox) countUnseen(change int) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.unseen += change
}

// readFrame reads a frame like libmodbus: the header determines the length, and each read has its own timeout.
func (in *inbox) readFrame(timeout time.Duration) (frame []byte) {
	for size := 3; len(frame) < size; {
		if more := in.take(size - len(frame)); len(more) == 0 {
			select {
			case <-in.arrived:
				continue
			case <-time.After(timeout):
				return nil
			}
		} else if frame, timeout = append(frame, more...), 500*ms; len(frame) == 3 {
			size = map[bool]int{true: 5 + int(frame[2]), false: 8}[frame[1] < 5]
			if frame[1] >= 0x80 {
				size = 5
			}
		}
	}
	return frame
}

// simPTY is an inbox whose unread bytes the agent can count and discard, as on a PTY.
type simPTY struct{ *inbox }

func (t simPTY) TakeBack() int { return len(t.take(1 << 20)) }
func (t simPTY) Unread() (n int, isBusy, isSeen bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.bytes), t.unseen > 0, true
}

// try records one request and its response.
type try struct {
	request []byte
	at      time.Time
	answer  []byte // nil if no valid response arrived
}

// program is a simulated master.
type program struct {
	programConfig
	number int
	in     *inbox
	record use.ModbusRecord
	client use.ModbusConnection
	tries  []try

	mu  sync.Mutex
	use *use.Use
}

func (p *program) current() *use.Use {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.use
}

// run sends random requests through exchange until the simulation ends.
func (p *program) run(pl *plan, exchange func(request []byte) (answer []byte)) {
	random, began := rand.New(rand.NewPCG(pl.Seed, uint64(10+p.number))), time.Now()
	for n := 0; time.Since(began) < pl.end(); n++ {
		unit, address := byte(1+random.IntN(len(pl.Units))*random.IntN(2)), byte(p.number*32+random.IntN(32))
		request := readOf(unit, address, byte(1+random.IntN(4)/3*random.IntN(20)))
		switch value := []byte{byte(p.number<<5 | n>>8), byte(n)}; { // each write is unique
		case pl.Server != nil && pl.Server.Gapless:
			request = readOf(1, address, 1)
		case n == 0: // start with a read, which the agent needs to detect an echo
			request = readOf(1, address, 1)
		case p.Writes && random.IntN(10) == 0:
			request = modbus.Seal(append([]byte{unit, 6, 0, address % 2}, value...))
		case p.Writes && random.IntN(10) == 0:
			request = modbus.Seal(append([]byte{unit, 16, 0, address % 2, 0, 1, 2}, value...))
		case p.Writes && random.IntN(40) == 0:
			request = modbus.Seal(append([]byte{0, 6, 0, address % 2}, value...))
		case pl.Units[0].AtZero && time.Since(began) < faultsEnd && random.IntN(20) == 0:
			request = readOf(0, address, 1)
		}

		switch {
		case pl.Server != nil && request[0] == 0:
			continue
		case pl.General != 0 && request[0] == pl.General && (pl.Server != nil || n%2 == 1):
			request = modbus.Seal(append([]byte{255}, request[1:len(request)-2]...))
		}

		for again := p.Repeats && request[0] != 0; ; again = false {
			t := try{request: request, at: time.Now()}
			if answer := exchange(request); modbus.IsFrame(answer) && (answer[0] == request[0] || request[0] == 255) && answer[1]&0x7f == request[1] {
				t.answer = answer
			}
			if p.tries = append(p.tries, t); t.answer != nil || !again {
				break
			}
		}

		hasJustFailed := slices.ContainsFunc(p.tries[max(len(p.tries)-3, 0):], func(t try) bool { return t.answer == nil || t.answer[1] >= 0x80 })
		if pl.Server != nil && pl.Server.Rests && hasJustFailed && random.IntN(2) == 0 {
			time.Sleep(time.Duration(20+random.IntN(20)) * time.Second)
		}
		time.Sleep(time.Duration(random.Int64N(int64(p.Pause))))
	}
}

// byRTU returns an exchange function for an RTU program. It calls send with each request, and with nil for a
// flush.
func (p *program) byRTU(send func(request []byte)) func([]byte) []byte {
	return func(request []byte) []byte {
		if p.Flushes {
			p.in.take(1 << 20)
			send(nil)
		}
		switch send(request); {
		case request[0] == 0:
			time.Sleep(150 * ms)
			return nil
		case p.Sleeps:
			time.Sleep(p.Timeout)
			return p.in.take(1 << 20)
		}
		return p.in.readFrame(p.Timeout)
	}
}

// runAtAgent runs the program through its agent, which sees each RTU write or flush after a short delay.
func (p *program) runAtAgent(pl *plan) {
	if p.Way == consumer.Numbered {
		p.run(pl, p.byTCP)
		return
	}

	calls := make(chan []byte, 16)
	var agent sync.WaitGroup
	defer agent.Wait()
	defer close(calls)
	agent.Go(func() {
		for request := range calls {
			if time.Sleep(200 * time.Microsecond); request != nil {
				_ = p.current().Send(request) // fails during a restart
			} else if p.Way == consumer.PTY {
				p.current().Purge(session.PurgeReceive)
			}
			p.in.countUnseen(-1)
		}
	})

	p.run(pl, p.byRTU(func(request []byte) {
		p.in.countUnseen(+1)
		calls <- request
	}))
}

func (p *program) byTCP(request []byte) []byte {
	got := make(chan []byte, 1)
	p.client.Ask(p.current().Modbus, request, func(answer []byte) { got <- answer })
	select {
	case answer := <-got:
		return answer
	case <-time.After(p.Timeout):
		return nil
	}
}

// tally counts requests by outcome.
type tally struct{ right, failed, wrong int }

// judge classifies the outcome of a request. A confirmed write is correct only if the unit executed it.
func (w *wire) judge(t try) (is tally) {
	address := w.plan.addressOf(t.request)
	if address == 0 {
		return is
	}

	right := w.units[address-1].answerOf(address, t.request)
	if w.plan.Server != nil { // the response must carry the unit ID from the request
		right = modbus.Seal(append([]byte{t.request[0]}, right[1:len(right)-2]...))
	}

	switch {
	case t.answer == nil, t.answer[1] >= 0x80 && t.answer[2] >= modbus.PathUnavailable:
		is.failed++
	case !bytes.Equal(t.answer, right):
		if is.wrong++; len(t.answer) != modbus.ExpectedResponseSize(t.request) && t.answer[1] < 0x80 && w.plan.isControl {
			return tally{failed: 1} // a real master would reject the wrong size
		}
	case !modbus.IsRead(t.request) && !w.done[string(t.request)] && (!w.plan.Echoes || w.plan.KnowsEcho):
		is.wrong++
	default:
		is.right++
	}
	return is
}

func (t *tally) add(more tally) {
	t.right, t.failed, t.wrong = t.right+more.right, t.failed+more.failed, t.wrong+more.wrong
}

// readOf returns a request that reads count holding registers.
func readOf(unit, address, count byte) []byte {
	return modbus.Seal([]byte{unit, 3, 0, address, 0, count})
}
